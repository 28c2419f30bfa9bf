import t from 'tap';
import { testHalf } from './sample.ts';

testHalf(t, 'first');
