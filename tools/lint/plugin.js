// The project's own lint rules, as .oxlintrc.json names them.
import { arrayPatterns } from './array-patterns.js';
import { circles, folderCircles } from './circles.js';
import { layers } from './layers.js';
import { words } from './words.js';

export default {
  meta: { name: 'cordwood' },
  rules: { layers, circles, 'folder-circles': folderCircles, 'array-patterns': arrayPatterns, words },
};
