// A node starts threads from the files of its package, so the package must stay out of the bundle.
export default { serverExternalPackages: ['cordwood'] };
