/**
 * A check of one duty in docs/internals/consensus.md. It uses `node:assert` instead of tap, because it also runs against code
 * with a planted bug, where it must throw.
 */
export interface DutyCase<Subject = void> {
  readonly duty: string;
  readonly name: string;
  readonly run: (subject: Subject) => Promise<void>;
}

export function duty<Subject = void>(
  id: string,
  cases: Readonly<Record<string, (subject: Subject) => Promise<void>>>,
): DutyCase<Subject>[] {
  return Object.entries(cases).map(([name, run]) => ({ duty: id, name, run }));
}
