// Next.js would otherwise put a copy of the package into each of its bundles.
export default { serverExternalPackages: ['cordwood'], output: 'standalone' };
