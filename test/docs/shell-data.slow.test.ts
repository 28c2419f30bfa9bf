// As shell.slow.test.ts, for the documents of the data types.
import t from '../support/tap.ts';
import { DATA_DOCUMENTS, runDocument } from './support/shell-blocks.ts';

for (const file of DATA_DOCUMENTS) t.test(file, (t) => runDocument(t, file));
