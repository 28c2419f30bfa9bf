import type { Interface, Key } from 'node:readline';
import type { Readable } from 'node:stream';

type KeyListener = (text: string | undefined, key: Key) => void;

interface Search {
  /** The prompt and the line from before the search. */
  readonly prompt: string;
  readonly typed: string;
  query: string;
  /** The position of the shown line in the history; -1 until something has matched. */
  at: number;
}

/** The reverse incremental search of a shell (Ctrl-R), which `node:readline` lacks. */
export class HistorySearch {
  readonly #editor: Interface;
  /** Newest first. */
  #history: readonly string[];
  #search: Search | null = null;

  private constructor(editor: Interface, history: readonly string[]) {
    this.#editor = editor;
    this.#history = history;
    editor.on('history', (lines: string[]) => (this.#history = lines));
  }

  /** Puts the search between `input` and its editor, so that the editor does not see the keys of a search. */
  static attach(editor: Interface, input: Readable, history: readonly string[]): void {
    const search = new HistorySearch(editor, history);
    const listeners = input.listeners('keypress') as KeyListener[];
    const onKey: KeyListener = (text, key) => {
      if (!search.#consumes(text, key)) for (const listener of listeners) listener(text, key);
    };
    input.on('keypress', onKey);
    for (const listener of listeners) input.off('keypress', listener);
    editor.once('close', () => input.off('keypress', onKey));
  }

  #consumes(text: string | undefined, { ctrl, meta, name }: Key): boolean {
    const editor = this.#editor;
    const search = this.#search;
    const control = ctrl === true ? name : undefined;
    if (search === null) {
      if (control !== 'r') return false;
      this.#search = { prompt: editor.getPrompt(), typed: editor.line, query: '', at: -1 };
      this.#find(this.#search, 0);
    } else if (control === 'r') {
      this.#find(search, search.at + 1, editor.line);
    } else if (name === 'backspace') {
      search.query = search.query.replace(/.$/su, '');
      this.#find(search, 0);
    } else if (text !== undefined && meta !== true && !/\p{Cc}/u.test(text)) {
      search.query += text;
      this.#find(search, search.at);
    } else {
      // Any other key accepts the line and has its usual effect, so Enter runs the line.
      const isCancelled = control === 'c' || control === 'g';
      this.#search = null;
      this.#show(search.prompt, isCancelled ? search.typed : editor.line);
      return isCancelled;
    }
    return true;
  }

  /** Shows the newest match from position `from` on, other than `skipped`. Without a match, the line stays. */
  #find(search: Search, from: number, skipped?: string): void {
    const { query } = search;
    const at =
      query === ''
        ? -1
        : this.#history.findIndex((line, i) => i >= from && line !== skipped && line.includes(query));
    const hasFailed = at === -1 && query !== '';
    if (!hasFailed) search.at = at;
    this.#show(
      `(${hasFailed ? 'failed ' : ''}reverse-i-search)'${query}': `,
      this.#history[search.at] ?? search.typed,
    );
  }

  #show(prompt: string, line: string): void {
    const editor = this.#editor;
    editor.setPrompt(prompt);
    for (const name of ['e', 'u']) editor.write(null, { ctrl: true, name });
    editor.write(line);
  }
}
