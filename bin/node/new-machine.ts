export { builtInMachine as newMachine } from '../../lib/machine/built-in.ts';
