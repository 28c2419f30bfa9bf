// The editor of the examples. This process keeps the ledger of all actions, while editors and nodes are killed.
import assert from 'node:assert/strict';
import { runInThisContext } from 'node:vm';
import t from '../../support/tap.ts';
import type { Client } from '../../../lib/client.ts';
import { Random } from '../../../lib/core/random.ts';
import { pick } from '../../../lib/testing/scenario.ts';
import { killLeader, recipeOf, RecipeUser } from '../../docs/support/recipe.ts';
import { Workplace } from '../../docs/support/workplace.ts';
import { TestCluster } from '../../support/cluster/test-cluster.ts';
import { until } from '../../support/until.ts';

interface Document {
  readonly text: string;
  readonly version: number;
}
type Action = readonly ['edit' | 'undo' | 'redo', string?];
/** A document with its stacks, top first. */
type Model = Document & Readonly<Record<'undo' | 'redo', readonly string[]>>;
interface Entry {
  readonly action: Action;
  readonly key: string;
  /** The highest version that was acknowledged when the action began. */
  readonly after: number;
  result?: Document;
}

const RECIPE = recipeOf('undo-history.js');
const { change, view } = runInThisContext(`(() => { ${RECIPE}; return { change, view }; })()`) as {
  change: (client: Client, id: string, action: Action) => Promise<Document>;
  view: (client: Client, id: string) => AsyncGenerator<Document, void>;
};
const EDITOR = `${RECIPE}
  for (;;) {
    const { action, key } = await hear();
    let result;
    while (result === undefined)
      result = await change(client, 'doc1', action, key).catch((error) => {
        if (!error.transient) throw error;
      });
    tell(result);
  }`;

function apply(model: Model, [name, text]: Action): Model {
  const version = model.version + 1;
  const saved = (stack: readonly string[]): string[] => [model.text, ...stack].slice(0, 3);
  if (name === 'edit') return { text: text!, version, undo: saved(model.undo), redo: [] };
  const [top, ...rest] = model[name];
  if (top === undefined) return model;
  return name === 'undo'
    ? { text: top, version, undo: rest, redo: saved(model.redo) }
    : { text: top, version, undo: saved(model.undo), redo: rest };
}

/** Returns the model at each version. Throws unless one action explains each version, and the others had nothing to do. */
function replay(ledger: readonly Entry[]): Model[] {
  const models: Model[] = [{ text: '', version: 0, undo: [], redo: [] }];
  const byVersion = Map.groupBy(ledger, ({ result }) => result!.version);
  for (const [version, entries] of [...byVersion].sort(([a], [b]) => a - b)) {
    const fits = (first: Entry): boolean => {
      const next = version === 0 ? models[0]! : apply(models.at(-1)!, first.action);
      const isIdle = (entry: Entry): boolean => apply(next, entry.action) === next;
      return (
        next.version === version &&
        entries.every((entry) => entry.result!.text === next.text && entry.after <= version) &&
        entries.every((entry) => (entry === first && version > 0) || isIdle(entry))
      );
    };
    const first = entries.find(fits);
    assert(first, JSON.stringify({ model: models.at(-1), entries }));
    if (version > 0) models.push(apply(models.at(-1)!, first.action));
  }
  return models;
}

const cluster = await TestCluster.start(t);
const client = await cluster.client();

t.test('each action has its effect exactly once, and a viewer sees every version', async (t) => {
  const place = await Workplace.open(t);
  const rng = new Random(1);
  const ledger: Entry[] = [];
  const open = new Map<RecipeUser<Document>, Entry>();
  const ignored = new Set<RecipeUser<Document>>();
  let [acknowledged, isEnding] = [0, false];

  function nextEntry(): Entry {
    const name = pick(rng, ['edit', 'undo', 'undo', 'redo'] as const);
    const key = `click ${ledger.length}`;
    ledger.push({ action: name === 'edit' ? [name, key] : [name], key, after: acknowledged });
    return ledger.at(-1)!;
  }

  function startEditor(first: Entry): void {
    const send = (entry: Entry): void => {
      open.set(editor, entry);
      editor.tell(entry);
    };
    const editor: RecipeUser<Document> = new RecipeUser(t, place, cluster, EDITOR, (result) => {
      const entry = open.get(editor);
      if (entry === undefined) return void ignored.add(editor);
      entry.result = result;
      acknowledged = Math.max(acknowledged, result.version);
      if (isEnding) open.delete(editor);
      else send(nextEntry());
    });
    send(first);
  }

  /** Kills all editors, at once or after results that the ledger ignores. Their successors retry those actions. */
  async function killEditors(isAtOnce: boolean): Promise<void> {
    const editors = [...open];
    open.clear();
    if (!isAtOnce) await until('their results', () => editors.every(([editor]) => ignored.has(editor)));
    await Promise.all(editors.map(([editor]) => editor.kill()));
    for (const [, entry] of editors) startEditor(entry);
  }

  const seen: Document[] = [];
  const viewer = view(client, 'doc1');
  const viewing = (async () => {
    for await (const document of viewer) if (seen.push(document) && document.text === 'end') return;
  })();
  for (let count = 0; count < 3; count++) startEditor(nextEntry());
  const progress = (from = acknowledged) => until('more versions', () => acknowledged > from + 30);
  for (const withLeader of [false, true, false, true]) {
    await progress();
    await Promise.all([withLeader && killLeader(cluster), killEditors(withLeader)]);
    for (const other of ['doc10', 'doc1/a']) await change(client, other, ['edit', 'of another document']);
  }
  await progress();
  await killLeader(cluster);
  await progress();
  isEnding = true;
  await until('all actions to end', () => open.size === 0);

  const models = replay(ledger);
  const { text, version, undo, redo } = models.at(-1)!;
  t.strictSame(await client.map('documents').get('doc1/'), { text, version });
  t.strictSame(await client.stack('doc1/undo').range(), undo);
  t.strictSame(await client.stack('doc1/redo').range(), redo);
  await change(client, 'doc1', ['edit', 'end']);
  await viewing;
  t.strictSame(
    seen.slice(0, -1),
    models.slice(seen[0]!.version).map(({ text, version }) => ({ text, version })),
  );
});

t.test(
  'a viewer that has fallen behind the retained changes continues with the current version',
  async (t) => {
    await change(client, 'slow', ['edit', 'first']);
    const viewer = view(client, 'slow');
    t.strictSame((await viewer.next()).value, { text: 'first', version: 1 });
    // A node keeps 16 MiB of changes.
    for (let count = 0; count < 100; count++) await change(client, 'slow', ['edit', 'x'.repeat(256 << 10)]);
    const last = await change(client, 'slow', ['edit', 'last']);
    const versions: number[] = [];
    for await (const { version } of viewer) if (versions.push(version) && version === last.version) break;
    t.ok(versions.length < last.version - 1, `it has skipped versions: ${versions.join()}`);
  },
);
