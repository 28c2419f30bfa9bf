import t from 'tap';
import { lockZoo } from '../bug-zoo-locks.ts';
import { huntInLocks } from '../support/breed.ts';

t.setTimeout(240_000);
huntInLocks(t, lockZoo);
