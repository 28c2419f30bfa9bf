import { type Finding, warning } from '../../../util/finding.ts';
import { counted } from '../../../util/text.ts';
import { failedNameOf } from '../worker-names.ts';
import {
  hasFailures,
  isStranded,
  MAX_DESCRIBED,
  RESERVED_SHARE,
  type StackFigures,
} from './choose-stacks.ts';
import type { NamespaceStacks } from './survey-stacks.ts';

const MAX_FINDINGS_PER_CODE = 3;

interface Trouble {
  readonly code: Finding['code'];
  readonly applies: (stack: StackFigures) => boolean;
  /** The state whose values it counts. */
  readonly state: 'taken' | 'failed';
  readonly text: (stack: StackFigures) => string;
  readonly nextStep: string;
}

const TROUBLES: readonly Trouble[] = [
  {
    code: 'STACK_NO_WORKER',
    applies: isStranded,
    state: 'taken',
    text: ({ taken }) => `has ${counted(taken, 'value')} in progress, but no worker`,
    nextStep: 'start a worker, which recovers such values',
  },
  {
    code: 'STACK_FAILED_VALUES',
    applies: hasFailures,
    state: 'failed',
    text: ({ name, failed }) =>
      `has ${counted(failed, 'failed value')} on ${JSON.stringify(failedNameOf(name))}`,
    nextStep: 'move failed values back to retry them, or remove them',
  },
];

/**
 * Names the first stacks with each trouble in each namespace, and counts the others. These are no `problem`s, because scripts that
 * restart nodes wait until there is none.
 */
export function stackFindings(surveys: readonly NamespaceStacks[]): Finding[] {
  return TROUBLES.flatMap(({ code, applies, state, text, nextStep }) => {
    const troubled = surveys.filter(({ described }) => described.some(applies));
    const most = troubled.length > MAX_FINDINGS_PER_CODE ? 1 : MAX_FINDINGS_PER_CODE;
    return troubled.flatMap(({ namespace, described, omitted }) => {
      const all = described.filter(applies);
      const where = namespace === undefined ? '' : ` in the namespace ${namespace}`;
      const atLeast = omitted > 0 && all.length >= MAX_DESCRIBED * RESERVED_SHARE ? 'at least ' : '';
      const rest =
        all.length > most ? ` (and ${atLeast}${counted(all.length - most, 'more stack')} like it)` : '';
      return all.slice(0, most).map((stack, i) => {
        const subject = `the stack ${JSON.stringify(stack.name)}${where}`;
        const message = `${subject} ${text(stack)}${i === most - 1 ? rest : ''}: ${nextStep}`;
        const data = {
          stack: stack.name,
          count: stack[state],
          ...(namespace !== undefined && { namespace }),
        };
        return warning('work', code, message, { data });
      });
    });
  });
}
