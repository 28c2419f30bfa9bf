import t from '../../support/tap.ts';
import { testHalf } from './sample.ts';

testHalf(t, 'first');
