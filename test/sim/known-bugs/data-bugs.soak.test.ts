import t from '../../support/tap.ts';
import { findBugs } from './find-bugs.ts';
import { lockBugs } from './lock-bugs.ts';
import { queueBugs } from './queue-bugs.ts';
import { timeBugs } from './time-bugs.ts';
import { waitingBugs } from './waiting-bugs.ts';

findBugs(t, { module: 'test/sim/support/queue-scenario', name: 'queueScenario' }, queueBugs);
findBugs(t, { module: 'test/sim/support/lock-chaos', name: 'lockChaos' }, lockBugs);
findBugs(t, { module: 'test/sim/support/waiting-scenario', name: 'waitingScenario' }, waitingBugs);
findBugs(t, { module: 'test/sim/support/time-scenario', name: 'timeScenario' }, timeBugs);
