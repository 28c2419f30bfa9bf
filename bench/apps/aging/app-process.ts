import { ChildProgram } from '../../support/child-program.ts';
import type { Tasks } from './replica.ts';

/** A process that runs `replica.ts`. */
export type AppProcess = ChildProgram<Tasks> & {
  /** The CPU time from the start of the process to its first linearizable read. */
  readonly startupMs: number;
};

export async function startApp(dataDir: string, voters: number): Promise<AppProcess> {
  const program = new URL('replica.js', import.meta.url);
  const app = new ChildProgram<Tasks>(program, { execArgv: ['--expose-gc'] }, [dataDir, String(voters)]);
  return Object.assign(app, { startupMs: await app.call('startupMs') });
}
