// Runs compiled test files sequentially in one process: node tools/together.mjs core/commit core/quorum
//
// Starting a process costs more than most quick tests do: Node, tap and lib/ are loaded, and V8 optimizes the same
// functions again. Each file becomes a subtest, which it imports in place of tap's root. Requires bundle-tests.mjs.

// tap would put the arguments into the names of test directories.
const files = process.argv.splice(2);
const { default: root } = await import('../build/test/support/tap.js');
const { setRoot } = await import('../build/bundled/tap.js');

for (const file of files)
  root.test(file, async (t) => {
    setRoot(t);
    await import(`../build/test/${file}.test.js`);
  });
