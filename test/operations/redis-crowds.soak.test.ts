// The rows for RESP of the table of crowds. A Redis client cannot raise the timeout of its commands, and a node needs a core
// for a few seconds to send the 800 MB of one crowd. tools/schedule-tests.mjs therefore runs nothing beside this file.
import t from '../support/tap.ts';
import { checkCrowd, type CrowdOptions, CROWDS, PROTOCOLS, SKIP as skip } from './support/crowds.ts';

t.setTimeout(3_600_000);

const VARIANTS: Readonly<Record<string, CrowdOptions>> = {
  RESP: {},
  'RESP, TLS': { hasTls: true },
  'RESP, written before it is read': { writesFirst: true },
};

for (const [name, crowd] of Object.entries(CROWDS))
  if ((crowd.protocols ?? PROTOCOLS).includes('RESP') && crowd.consumes !== true)
    for (const [variant, options] of Object.entries(VARIANTS)) {
      const callers = (options.writesFirst === true ? crowd.callersWritingFirst : undefined) ?? crowd.callers;
      t.test(`${callers} ${name}, ${variant}`, { skip }, (t) =>
        checkCrowd(t, { ...crowd, callers }, 'RESP', options),
      );
    }
