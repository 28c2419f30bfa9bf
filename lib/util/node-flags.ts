/** An option of Node or V8 that the process was started with. */
export interface NodeFlag {
  /** With hyphens, although Node also accepts underscores. */
  readonly name: string;
  /** The option as it was given, followed by its value if that is a separate argument. */
  readonly words: string[];
  /** Whether the option is in `NODE_OPTIONS`, and not on the command line. */
  readonly isInVariable: boolean;
}

/** Returns the options of this process in the order in which Node reads them. */
export function nodeFlags(
  execArgv: readonly string[] = process.execArgv,
  variable: string = process.env['NODE_OPTIONS'] ?? '',
): NodeFlag[] {
  // Only spaces separate the words. Double quotes protect them, and within those a backslash escapes any character.
  const words = (variable.match(/(?:"(?:\\.|[^"\\])*"|[^ "])+/gs) ?? []).map((word) =>
    word.replace(/"((?:\\.|[^"\\])*)"/gs, (_, quoted: string) => quoted.replace(/\\(.)/gs, '$1')),
  );
  return [...flagsOf(words, true), ...flagsOf(execArgv, false)];
}

function flagsOf(words: readonly string[], isInVariable: boolean): NodeFlag[] {
  const flags: NodeFlag[] = [];
  for (const word of words) {
    if (!word.startsWith('-')) flags.at(-1)?.words.push(word);
    else flags.push({ name: word.split('=')[0]!.replaceAll('_', '-'), words: [word], isInVariable });
  }
  return flags;
}

/** Whether the process was started with an option whose name matches `pattern`. */
export function hasNodeFlag(pattern: RegExp): boolean {
  return nodeFlags().some(({ name }) => pattern.test(name));
}

/** Matches V8's options for the size of the young generation. */
export const YOUNG_GENERATION: RegExp = /semi-space/;
