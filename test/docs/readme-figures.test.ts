// @shares-process
// The README repeats the medians of docs/performance.md, rounded to two digits.
import t from '../support/tap.ts';
import { readDocument, section } from './support/fences.ts';

const rowsIn = (text: string): string[][] =>
  text
    .split('\n')
    .filter((line) => /^\| [^|]+ \| [\d,]+ \|/.test(line))
    .map((line) => line.split('|').slice(2, -1));

/** Returns the number with which a cell begins, or null. */
function figureOf(cell: string): number | null {
  const digits = /^ \d+(,\d{3})*/.exec(cell)?.[0];
  return digits === undefined ? null : Number(digits.replaceAll(',', ''));
}

const rounded = (cell: string): number | null => Number(figureOf(cell)?.toPrecision(2)) || null;

t.test('each row of the speed table has the medians of one row of the manual', async (t) => {
  const measured = rowsIn(readDocument('docs/performance.md'));
  const shown = rowsIn(section('README.md', 'Speed').text);
  t.ok(shown.length > 0);
  for (const [inFlight, ours, ...others] of shown) {
    const peers = others.map(figureOf).filter((figure) => figure !== null);
    const fits = ([load, cordwood, ...rest]: string[]): boolean =>
      load === inFlight &&
      rounded(cordwood!) === figureOf(ours!) &&
      peers.every((figure) => rest.map(rounded).includes(figure));
    t.ok(measured.some(fits), [inFlight, ours, ...others].join('|'));
  }
});

t.test('the first screen has the ratio of the medians behind the first row', async (t) => {
  const [inFlight, shown] = rowsIn(section('README.md', 'Speed').text)[0]!;
  const [, ours, replicated] = rowsIn(section('docs/performance.md', 'Stacks').text).find(
    ([load, cordwood]) => load === inFlight && rounded(cordwood!) === figureOf(shown!),
  )!;
  const ratio = figureOf(ours!)! / figureOf(replicated!)!;
  const [introduction] = readDocument('README.md').split('\n## ');
  t.match(introduction, `[${ratio.toPrecision(2)} times the rate]`);
});
