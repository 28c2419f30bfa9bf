// How often the pile downloads large values, in virtual time.
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import t from '../../support/tap.ts';
import { root } from '../../support/root.ts';

interface Reader {
  readonly canCatchUp: boolean;
  read(): Promise<{ size: number | null; previews: string[]; previewsMs?: number }>;
}

const file = pathToFileURL(path.join(root, 'lib/server/ui/page/stacks/top-reader.js')).href;
const { TopReader } = (await import(file)) as { TopReader: new (name: string, now: () => number) => Reader };

/** A stack of 4 MB values, whose reader refreshes it once a second. */
class LargeStack {
  size = 5;
  label = 'a';
  second = 0;
  /** The seconds at which the values were requested. */
  readonly downloads: number[] = [];
  readonly reader = new TopReader('large', () => this.second * 1_000);

  constructor() {
    const fetch = async (url: URL): Promise<Response> => {
      if (!url.pathname.endsWith('/range')) return Response.json({ size: this.size });
      this.downloads.push(this.second);
      const body = `{"size":${this.size},"values":["${this.label.padEnd(4_000_000, 'x')}"],"next":"0"}`;
      return new Response(body, { headers: { 'content-length': String(body.length) } });
    };
    Object.assign(globalThis, { fetch, location: { href: 'http://node/ui/' } });
  }

  async refreshUntil(end: number, change?: () => unknown): Promise<void> {
    for (; this.second < end; this.second++) {
      change?.();
      const { size } = await this.reader.read();
      if (size !== this.size) throw new Error(`the size is ${size} instead of ${this.size}`);
    }
  }
}

t.test('while other data changes, the pause grows, and a replaced value still appears', async (t) => {
  const stack = new LargeStack();
  await stack.refreshUntil(400);
  t.strictSame(stack.downloads, [0, 16, 48, 111, 237, 363]);
  stack.label = 'b';
  t.match(await stack.reader.read(), { previews: [/^"ax/], previewsMs: 363_000 });
  t.notOk(stack.reader.canCatchUp);
  stack.second = 363 + 126;
  t.ok(stack.reader.canCatchUp, 'also if the log has stopped advancing');
  t.strictSame(await stack.reader.read(), { size: 5, previews: [`"b${'x'.repeat(198)}…`] });
  t.notOk(stack.reader.canCatchUp);
});

t.test('a stack that keeps changing is downloaded within the budget', async (t) => {
  const stack = new LargeStack();
  await stack.refreshUntil(60, () => stack.size++);
  t.strictSame(stack.downloads, [0, 1, 2, 6, 22, 38, 53]);
  t.strictSame((await stack.reader.read()).previews, [], 'no value is shown at a wrong height');
});
