// Every test imports tap through this module, which makes the length of an array in a pattern count.
import './test-process.ts';
import { Has } from 'tcompare';

export { default, type Test } from 'tap';

// `match`, `has`, `throws`, `rejects` and their variants all derive from `Has`. Its override of this getter truncates the
// actual array to the length of the pattern, so that `[]` accepts any array. The inherited getter does not truncate.
Reflect.deleteProperty(Has.prototype, 'objectAsArray');
