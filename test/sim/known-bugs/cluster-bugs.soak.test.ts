import t from 'tap';
import { clusterBugs } from './cluster-bugs.ts';
import { findBugs } from './find-bugs.ts';

findBugs(t, { module: 'lib/testing/cluster/stack-chaos', name: 'stackChaos' }, clusterBugs);
