/** The holds that every node must have, by precedence. If several refuse a request, the client gets the error of the first. */
export const HOLD_ORDER: readonly string[] = [
  // While these two are in force, the state is unusable, and later holds must not access it.
  'installation',
  'half a command',
  'doubtful refusals',
  'quarantine',
  'page repair',
  'outdated log',
  'missing files',
  'answers',
  'lost data',
  'last copy',
  'amendment',
  'page writes',
  'disk space',
  'snapshot round',
  'snapshot shortcut',
  'services',
  'baseline',
];
