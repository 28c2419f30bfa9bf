// Every test imports tap through this module, which makes the length of an array in a pattern count.
import './test-process.ts';
import { Has } from 'tcompare';

export { default, type Test } from 'tap';

// `match`, `has`, `throws`, `rejects` and their variants all derive from `Has`. Its override of this getter truncates the
// actual array to the length of the pattern, so that `[]` accepts any array. The inherited getter does not truncate.
Reflect.deleteProperty(Has.prototype, 'objectAsArray');

// On Node 26, tap silences the warnings of all child processes. Tests expect some warnings, and the absence of others.
const nodeOptions = process.env['NODE_OPTIONS']?.replaceAll('--no-warnings', '').trim() ?? '';
if (nodeOptions === '') delete process.env['NODE_OPTIONS'];
else process.env['NODE_OPTIONS'] = nodeOptions;
