import { VERSION } from './version.ts';

/**
 * Makes `instanceof type` accept objects from every copy of this version of the package. The command is bundled, so the module
 * of `--machine` always loads a second copy. Objects of other versions do not match, because their internals may differ.
 */
export function recogniseAcrossCopies(type: { readonly prototype: object }, name: string): void {
  const brand = Symbol.for(`cordwood.${name}@${VERSION}`);
  Object.defineProperty(type.prototype, brand, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      // Subclasses inherit this method.
      if (this !== type) return Function.prototype[Symbol.hasInstance].call(this, value);
      return typeof value === 'object' && value !== null && brand in value;
    },
  });
}
