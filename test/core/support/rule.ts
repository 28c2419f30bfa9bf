import t from '../../support/tap.ts';
import { LoneCore } from './lone-core.ts';

/** Situations by their descriptions. Each gets a node of its own. */
type Cases<Result> = Readonly<Record<string, (node: LoneCore) => Result>>;

interface Rule<Result> {
  readonly given?: () => LoneCore;
  readonly yes?: Cases<Result>;
  readonly no?: Cases<Result>;
}

/** Tests that a statement is true in some situations and false in others, each of which lacks one of its conditions. */
export function rule(statement: string, cases: Rule<LoneCore> & { holds(node: LoneCore): boolean }): void;
export function rule(statement: string, cases: Rule<boolean>): void;
export function rule(statement: string, cases: Rule<unknown> & { holds?(node: unknown): boolean }): void {
  const { given = () => new LoneCore(), yes = {}, no = {} } = cases;
  const verdict = (result: unknown): unknown => cases.holds?.(result) ?? result;
  t.test(statement, async (t) => {
    for (const [when, arrange] of Object.entries(yes)) t.equal(verdict(arrange(given())), true, when);
    for (const [when, arrange] of Object.entries(no))
      t.equal(verdict(arrange(given())), false, `not ${when}`);
  });
}
