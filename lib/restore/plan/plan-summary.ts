import { counted, oneLine } from '../../util/text.ts';
import type { Item } from '../copy/copy-sender.ts';

/** The lines of a summary, in order. Most of them exclude others, so a summary fits on a screen of 24 lines. */
const TOPICS = {
  kept: 'counters and stacks left unchanged',
  added: 'counters and stacks that are added to',
  left: 'items left out, see "leaves" above',
  later: 'later jobs, not classified',
  cautions: 'warnings about job IDs or onFailed',
  blocked: 'jobs skipped for newer jobs',
  skip: 'unknown jobs that are skipped',
  fail: 'jobs restored as failed',
  expire: 'jobs that will fail or be retried',
  cancelled: 'cancelled jobs that are restored',
  doubled: 'jobs that will be in two queues',
  deleted: 'newer jobs and runs that are deleted',
  lost: 'later jobs that the new cluster lacks',
  overdue: 'overdue schedules that will fire',
  repeated: 'schedules that will fire again',
  reused: 'jobs whose keys were used again',
  runs: 'workflow runs that may repeat steps',
  run: 'jobs that will run again',
} as const;
export type Topic = keyof typeof TOPICS;

const LIMITATION = [
  'A plan covers only the jobs of the restore point: it cannot know',
  'what a handler really did, or whether a later job did the same work.',
];
const LABEL_COLUMNS = 12;
const SCREEN_COLUMNS = 80;
/** If a kind has more items than this, they share one line. */
const MOST_LINES = 10;

/** The totals of a plan, with which a command ends its output. */
export class PlanSummary {
  /** Whether the plan is about any queue or workflow. */
  hasWork = false;
  readonly #data = new Map<string, number>();
  readonly #jobs = new Map<string, number>();
  readonly #topics = new Map<string, { count: number; readonly examples: Set<string> }>();

  addData(noun: string): void {
    this.#data.set(noun, (this.#data.get(noun) ?? 0) + 1);
  }

  addJobs(counts: Readonly<Record<string, number>>): void {
    for (const [word, count] of Object.entries(counts))
      this.#jobs.set(word, (this.#jobs.get(word) ?? 0) + count);
  }

  /** `example` names the queue or other data that is counted. */
  add(topic: Topic, count: number, example?: string): void {
    if (count === 0) return;
    const total = this.#topics.get(topic) ?? { count: 0, examples: new Set<string>() };
    this.#topics.set(topic, total);
    total.count += count;
    if (example !== undefined && total.examples.size < SCREEN_COLUMNS) total.examples.add(oneLine(example));
  }

  /** Returns no lines for a single map, stack or counter about which there is nothing to add. */
  lines(): string[] {
    const items = [...this.#data.values()].reduce((sum, count) => sum + count, 0);
    if (!this.hasWork && items <= 1 && this.#topics.size === 0) return [];
    const lines: string[] = [];
    if (items > 0)
      lines.push(`data: ${Array.from(this.#data, ([noun, count]) => counted(count, noun)).join(', ')}`);
    if (this.#jobs.size > 0)
      lines.push(`jobs: ${Array.from(this.#jobs, ([word, count]) => `${count} ${word}`).join(', ')}`);
    for (const [topic, title] of Object.entries(TOPICS)) {
      const total = this.#topics.get(topic);
      if (total !== undefined)
        lines.push(withExamples(`${title}: ${total.count}`, [...total.examples].join(', ')));
    }
    if (this.hasWork) lines.push(...LIMITATION);
    return lines.map((line, i) => (i === 0 ? 'summary' : '').padEnd(LABEL_COLUMNS) + line);
  }
}

function withExamples(text: string, examples: string): string {
  if (examples === '') return text;
  const room = SCREEN_COLUMNS - LABEL_COLUMNS - `${text} ()`.length;
  return `${text} (${examples.length > room ? `${examples.slice(0, room - 1)}…` : examples})`;
}

/** Returns the items of each line of output: a single item, or the many items of one kind. An item with notes is always alone. */
export function byLine<T extends Item>(items: readonly T[]): T[][] {
  return [...new Set(items.map(({ kind }) => kind))].flatMap((kind) => {
    const all = items.filter((item) => item.kind === kind);
    const plain = all.filter(({ notes }) => notes.length === 0);
    if (plain.length <= MOST_LINES) return all.map((item) => [item]);
    return [plain, ...all.filter(({ notes }) => notes.length > 0).map((item) => [item])];
  });
}

/** Returns "map orders: 5 keys" for one item, and "12 maps: 60 keys" for several. */
export function amountText<T extends Item>(items: readonly T[], amountOf: (item: T) => number): string {
  const { as, copy } = items[0]!;
  const amount = items.reduce((sum, item) => sum + amountOf(item), 0);
  return `${items.length === 1 ? `${copy.noun} ${oneLine(as)}` : counted(items.length, copy.noun)}: ${counted(amount, copy.item)}`;
}
