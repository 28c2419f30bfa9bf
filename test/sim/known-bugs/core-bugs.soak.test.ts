import t from 'tap';
import { coreBugs } from './core-bugs.ts';
import { findBugs } from './find-bugs.ts';

findBugs(t, { module: 'lib/testing/cores/core-chaos', name: 'coreChaos', folder: 'lib/core' }, coreBugs);
