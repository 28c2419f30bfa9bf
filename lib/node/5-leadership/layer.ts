import { HandOver } from './hand-over.ts';
import { LevelWatch } from './level-watch.ts';
import { LeaderWatch } from './leader-watch.ts';
import { LeadingTerm } from './leading-term.ts';
import { Leadership } from './leadership.ts';
import { Successors } from './successors.ts';
import { ServeLayer } from '../4-serve-requests/layer.ts';

/** Follows and transfers leadership. */
export abstract class LeadershipLayer extends ServeLayer {
  readonly leaderWatch: LeaderWatch = new LeaderWatch(this);
  readonly leadingTerm: LeadingTerm = new LeadingTerm(this);
  readonly levelWatch: LevelWatch = new LevelWatch(this);
  readonly successors: Successors = new Successors(this);
  readonly leadership: Leadership = new Leadership(this);
  readonly handOver: HandOver = new HandOver(this);
}
