// @shares-process
import t from '../support/tap.ts';
import { directStoreCases } from './log/direct-host.ts';

for (const { duty, name, run } of directStoreCases) t.test(`${duty}: ${name}`, (t) => t.resolves(run()));
