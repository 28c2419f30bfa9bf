// Runs compiled test files in one process, one after another: node tools/together.mjs core/commit core/quorum
//
// A process of its own costs a file more than most quick tests do: Node, tap and lib/ are loaded, and V8 compiles the
// same hot functions again. Each file becomes a subtest, which it takes for tap's root. Needs bundle-tests.mjs.

// tap would put the arguments into the names of test directories.
const files = process.argv.splice(2);
// tap's own 30 seconds are meant for one file.
process.env.TAP_TIMEOUT ??= '480';
const { default: root, setRoot } = await import('../build/bundled/tap.js');

for (const file of files)
  root.test(file, async (t) => {
    setRoot(t);
    await import(`../build/test/${file}.test.js`);
  });
