import t from '../../support/tap.ts';
import { findBugs } from './find-bugs.ts';
import { replicaBugs } from './replica-bugs.ts';

findBugs(t, { module: 'test/sim/replicas/support/replica-run', name: 'replicaRun' }, replicaBugs);
