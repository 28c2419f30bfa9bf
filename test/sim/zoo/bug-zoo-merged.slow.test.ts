import t from 'tap';
import { mergedZoo } from '../bug-zoo-merged.ts';
import { huntInMerged } from '../support/breed.ts';

t.setTimeout(240_000);
huntInMerged(t, mergedZoo);
