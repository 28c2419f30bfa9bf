/** False on Deno and Bun, which claim a version of Node, but have their own implementations of its modules. */
export const IS_NODE: boolean = !('Deno' in globalThis || 'Bun' in globalThis);

/**
 * Returns why this package cannot run on a version of Node, or null. `engines` in package.json lists the supported
 * versions, but npm only warns about others. Older versions lack features that a node may first use long after its start,
 * and before 26.10.0, the zstd decoder returns only a part of some inputs.
 *
 * Old versions must be able to parse this file and everything loaded before it, so use no syntax later than ES2019.
 */
export function nodeProblem(version: string, isNode: boolean = IS_NODE): string | null {
  const [major = 0, minor = 0] = version.split('.').map((part) => Number.parseInt(part, 10));
  const runs = (major - 26 || (isNode ? minor - 10 : 0)) >= 0;
  return runs ? null : `Node ${version} is not supported: Cordwood needs Node 26.10.0 or later`;
}
