import t from '../../support/tap.ts';
import { exhaustScopes } from './exhaust-scopes.ts';

exhaustScopes(t, (scope) => scope.isLarge === true);
