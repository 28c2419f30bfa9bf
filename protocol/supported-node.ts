/**
 * Returns why this package cannot run on a version of Node, or null. `engines` in package.json lists the supported
 * versions, but npm only warns about others. Unsupported versions lack `crc32` of `node:zlib`, and would stop with a
 * stack trace while loading the package. A few versions before those in `engines` pass: they lack only `require` of an
 * ES module.
 *
 * Old versions must be able to parse this file and everything loaded before it, so use no syntax later than ES2019.
 */
export function nodeProblem(version: string): string | null {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  const runs = major === 20 ? minor >= 15 : major === 22 ? minor >= 2 : major > 22;
  return runs ? null : `Node ${version} is not supported: use Node 20.x from 20.19, or Node 22.12 or later`;
}
