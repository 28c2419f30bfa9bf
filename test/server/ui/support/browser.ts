import { accessSync, constants } from 'node:fs';
import path from 'node:path';
import { type Browser, type BrowserContextOptions, chromium, type Page } from 'playwright-core';
import { PATIENCE_MS } from '../../../support/until.ts';
import type { Ending } from '../../../support/ending.ts';

const NAMES = ['chromium', 'chromium-browser', 'google-chrome', 'google-chrome-stable'];

/** A name that somebody has made to lead to this machine. */
export const REBOUND_HOST = 'rebound.example';

/** Without these, a browser looks for updates and much else automatically. Tests talk to nobody but their own nodes. */
const QUIET = [
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
  `--host-resolver-rules=MAP ${REBOUND_HOST} 127.0.0.1 , MAP * ~NOTFOUND , EXCLUDE 127.0.0.1 , EXCLUDE localhost`,
];

/** Returns the program in `TEST_BROWSER`, which must be there then, or a Chromium on the PATH; null: there is none. */
export function findBrowser(env: NodeJS.ProcessEnv = process.env): string | null {
  const named = env['TEST_BROWSER'];
  if (named !== undefined && named !== '') return named;
  const places = (env['PATH'] ?? '').split(path.delimiter);
  return places.flatMap((place) => NAMES.map((name) => path.join(place, name))).find(isProgram) ?? null;
}

function isProgram(file: string): boolean {
  try {
    accessSync(file, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}

/** A browser of its own for one test file, and everything that its pages complain about. */
export class TestBrowser {
  /** Errors, breaches of the pages' policy, and requests to anything but the nodes at 127.0.0.1. */
  readonly faults: string[] = [];
  readonly #browser: Browser;

  private constructor(browser: Browser) {
    this.#browser = browser;
  }

  /** Returns null, and says so, if this machine has no browser. */
  static async start(t: Ending): Promise<TestBrowser | null> {
    const executablePath = findBrowser();
    if (executablePath === null) {
      console.error('skipped: this needs Chromium on the PATH, or its path in TEST_BROWSER');
      return null;
    }
    const browser = await chromium.launch({ executablePath, args: QUIET });
    t.teardown(() => browser.close());
    return new TestBrowser(browser);
  }

  /** Opens a page as somebody who has never been there. */
  async open(url: string, options: BrowserContextOptions = {}): Promise<Page> {
    const context = await this.#browser.newContext({ ignoreHTTPSErrors: true, ...options });
    context.setDefaultTimeout(PATIENCE_MS);
    const page = await context.newPage();
    const check = (address: string): void => {
      if (!/^(https?|wss?):\/\/127\.0\.0\.1:/.test(address)) this.faults.push(`request to ${address}`);
    };
    page.on('request', (request) => check(request.url()));
    page.on('websocket', (socket) => check(socket.url()));
    page.on('pageerror', (error) => this.faults.push(`error: ${error.stack ?? error.message}`));
    page.on('console', (message) => {
      // Browsers write down each answer that is an error, also where the page expects it.
      const isAnswer = /Failed to load resource|WebSocket connection to/.test(message.text());
      if (message.type() === 'error' && !isAnswer) this.faults.push(`console: ${message.text()}`);
    });
    await page.goto(url);
    return page;
  }
}
