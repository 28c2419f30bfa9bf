// @shares-process
import t from '../support/tap.ts';
import { driverCases } from './driver/cases.ts';

for (const { duty, name, run } of driverCases) t.test(`${duty}: ${name}`, (t) => t.resolves(run()));
