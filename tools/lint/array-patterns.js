// Rejects the array patterns that stay loose even though test/support/tap.ts makes their lengths count.

const containsArray = (node) =>
  node?.type === 'ArrayExpression' ||
  (node?.type === 'ObjectExpression' && node.properties.some(({ value }) => containsArray(value)));

export const arrayPatterns = {
  meta: {
    messages: {
      empty: 'Use strictSame: the pattern [] also matches values that are not arrays.',
      negated: 'A negated array pattern passes whenever the lengths differ. Assert on the elements instead.',
    },
  },
  create: (context) => ({
    CallExpression({ callee, arguments: [, pattern] }) {
      const method = callee.property?.name ?? '';
      if (/^not(Match|Has)(Strict)?$/.test(method) && containsArray(pattern))
        context.report({ node: pattern, messageId: 'negated' });
      else if (/^(match|has)(Strict)?$/.test(method) && pattern?.elements?.length === 0)
        context.report({ node: pattern, messageId: 'empty' });
    },
  }),
};
