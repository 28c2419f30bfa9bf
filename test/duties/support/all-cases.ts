import { driverCases } from '../driver/cases.ts';
import { directStoreCases } from '../log/direct-host.ts';
import type { DutyCase } from './duty-case.ts';

/** The cases that run in one process, without strace. */
export const allCases: readonly DutyCase[] = [...directStoreCases, ...driverCases];
