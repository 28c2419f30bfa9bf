import t from 'tap';
import { queueZoo } from '../bug-zoo-queues.ts';
import { huntInQueues } from '../support/breed.ts';

t.setTimeout(240_000);
huntInQueues(t, queueZoo);
