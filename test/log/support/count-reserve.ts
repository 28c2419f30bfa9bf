// Started by out-of-files.test.ts: prints how many descriptors the reserves of one node take.
import fs from 'node:fs';
import { keepDescriptors } from '../../../lib/log/disk/descriptor-reserve.ts';

const openFiles = (): number => fs.readdirSync('/proc/self/fd').length;
const before = openFiles();
for (const user of ['log', 'snapshots', 'pages', 'node'] as const) keepDescriptors(user);
const taken = openFiles() - before;
process.stdout.write(String(taken));
