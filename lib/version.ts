/** Version of this package; a test holds it equal to package.json's. */
export const VERSION = '0.14.0';
