export { default, type Test } from 'tap';
