import type { Finding } from '../../../util/finding.ts';
import { RepeatLimiter } from '../../../util/repeat-limiter.ts';

/** How long a problem must last to be announced. An election or a slow fsync ends sooner. */
const PROBLEM_MS = 5_000;
/** How long a warning must last to be announced. The restart of another node ends sooner. */
const WARNING_MS = 60_000;
/** Findings about work have thresholds of their own. This only skips those that a node shows while it catches up. */
const WORK_MS = 15_000;
const FIRST_PAUSE_MS = 10_000;
const MAX_SUBJECTS = 200;

/** These findings end automatically, accompany another finding, or describe what an operator has ordered. */
const NEED_NOBODY: ReadonlySet<Finding['code']> = new Set([
  'CATCHING_UP',
  'CLOCK_WAS_SET',
  'INSTALLING',
  'MERGED_OLDER',
  'PAGES_UNVERIFIED',
  'PROCESS_STALLS',
  'QUEUE_PAUSED',
  'SATURATED',
]);

/** Ordinary deployments cause this finding. It is announced but not counted, because alerts fire for every code in the metric. */
const UNCOUNTED: Finding['code'] = 'DIRECTORY_UNUSED';

/** The time during which a finding is present without interruption. */
export interface Episode {
  finding: Finding;
  readonly sinceMs: number;
  isAnnounced: boolean;
}

/**
 * Decides when to announce the findings that need a person: once per episode, after a grace period. The rate limit only delays an
 * announcement, so a finding that lasts is always announced.
 */
export class FindingTracker {
  readonly #limiter = new RepeatLimiter(FIRST_PAUSE_MS, MAX_SUBJECTS);
  /** The episodes of the findings in the last update, by subject. */
  #episodes = new Map<string, Episode>();
  /** Every code that has had an episode. Its metric must return to 0, because StatsD keeps the last value of a gauge. */
  readonly #seenCodes = new Set<string>();

  /** Takes all current findings, and returns the episodes to announce now. */
  update(findings: readonly Finding[], nowMs: number): Episode[] {
    const before = this.#episodes;
    const due: Episode[] = [];
    this.#episodes = new Map();
    for (const finding of findings) {
      const subject = subjectOf(finding);
      if (finding.severity === 'info' || NEED_NOBODY.has(finding.code) || this.#episodes.has(subject))
        continue;
      const episode = before.get(subject) ?? { finding, sinceMs: nowMs, isAnnounced: false };
      if (episode.finding.severity === 'warning' && finding.severity === 'problem')
        episode.isAnnounced = false;
      episode.finding = finding;
      this.#episodes.set(subject, episode);
      if (finding.code !== UNCOUNTED) this.#seenCodes.add(finding.code);
      if (episode.isAnnounced || nowMs - episode.sinceMs < graceMsOf(finding)) continue;
      episode.isAnnounced = this.#limiter.admits(subject, nowMs);
      if (episode.isAnnounced) due.push(episode);
    }
    return due;
  }

  isAnnounced(code: string): boolean {
    return [...this.#episodes.values()].some((one) => one.isAnnounced && one.finding.code === code);
  }

  /** Returns the number of current episodes by code. */
  counts(): Record<string, number> {
    const counts = Object.fromEntries(Array.from(this.#seenCodes, (code) => [code, 0]));
    for (const { finding } of this.#episodes.values())
      if (finding.code !== UNCOUNTED) counts[finding.code]!++;
    return counts;
  }
}

/** A finding about one peer, queue or stack must not hide the same finding about another. Only their text tells `SETUP` findings apart. */
function subjectOf({ code, topic, peer, data = {}, message }: Finding): string {
  const text = code === 'SETUP' ? message.replace(/\d+/g, '') : '';
  return JSON.stringify([
    code,
    topic,
    peer,
    data['namespace'],
    data['queue'],
    data['stack'],
    data['callback'],
    text,
  ]);
}

/** Returns how long a finding must last. Faults of stored data are not transient, so they are announced at once. */
function graceMsOf({ code, severity, topic }: Finding): number {
  if ((topic === 'disk' || topic === 'backup') && code !== 'DISK_STALLED') return 0;
  if (topic === 'work') return WORK_MS;
  return severity === 'problem' ? PROBLEM_MS : WARNING_MS;
}
