// Rejects the words that CONTRIBUTING.md replaces. It reads the text of a file, so names, comments, strings and the
// paths of imports are treated alike. It does not find a phrase that continues on the next line.

const GO = '(go|goes|going|gone|went)';
const CARRY = /\bcarr(y|ies|ied|ying) (it |them )?out\b(?! of\b)/;

/** The table of CONTRIBUTING.md, and the pattern that finds each phrase in lower-case words. */
export const WORDS = [
  // Only a reader can tell whether the nodes are enough for a quorum, or for something else.
  ['quorum', 'enough nodes', null],
  ['query', 'question', /\bquestions?\b(?! marks?\b)/],
  ['apply', 'carry out', CARRY],
  ['execute', 'carry out', CARRY],
  ['replay', 'go through again', new RegExp(`\\b${GO} through (\\w+ ){0,2}again\\b`)],
  ['retry', 'insist', /\binsist\w*/],
  ['repair', 'mend', /\bmend(s|ed|er|ing)?\b/],
  ['restore', 'bring back', /\b(bring|brings|bringing|brought) (it |them )?back\b/],
  ['parked jobs', 'siding', /\bsidings?\b/],
  ['transient', 'a fault that passes', /\b(fault|error|failure)s? that pass(es)?\b(?! (through|the|an?)\b)/],
  ['permanently', 'for good', /\bfor good\b(?! (reasons?|measure)\b)/],
  ['automatically', 'by itself', /\bby (itself|themselves)\b/],
  // A value may go on a stack.
  ['continue', 'go on', new RegExp(`\\b${GO} on\\b(?! (the|an?|all|each|every|its|their|top)\\b)`)],
  ['restart', 'begin anew', /\banew\b/],
  ['p99', '99 of 100', /\b99 of 100\b/],
];

/** Names that programs and stored data depend on. A name that only a few lines use gets a lint exception instead. */
const RELEASED_NAMES = [
  // Frames of the peer protocol, with their types and codecs.
  /(effects|entries|merged|repair)Question\b/gi,
  // A stored task of workflows.
  /['"]mend['"]/g,
  // A field of `cordwood inspect --json`.
  /\bisMended\b/g,
];

const CHECKED = WORDS.filter(([, , pattern]) => pattern !== null);
const ANY = new RegExp(CHECKED.map(([, , pattern]) => pattern.source).join('|'));

/** Splits `camelCase`, `UPPER_CASE` and `file-names` into lower-case words. Lines stay as they are. */
const wordsOf = (text) =>
  RELEASED_NAMES.reduce((rest, name) => rest.replace(name, ''), text)
    .replace(/(?<=[a-z\d])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])|[_-]/g, ' ')
    .toLowerCase();

export const words = {
  meta: {
    messages: {
      replaced:
        'Write {{better}} instead of "{{found}}", or the term that fits. See "Writing" in CONTRIBUTING.md.',
    },
  },
  create: (context) => ({
    Program() {
      const { lines, text } = context.sourceCode;
      if (!ANY.test(wordsOf(text))) return;
      lines.map(wordsOf).forEach((line, i) => {
        const found = ANY.exec(line)?.[0];
        if (found === undefined) return;
        const better = CHECKED.filter(([, , pattern]) => pattern.test(found)).map(([word]) => `"${word}"`);
        const at = (column) => ({ line: i + 1, column });
        context.report({
          loc: { start: at(lines[i].search(/\S/)), end: at(lines[i].length) },
          messageId: 'replaced',
          data: { better: better.join(' or '), found },
        });
      });
    },
  }),
};
