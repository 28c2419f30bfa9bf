import type { Locator } from 'playwright-core';
import { pause } from '../../../support/until.ts';

/** Clicks twice at one place, whatever is there by then. Playwright's own double click leaves the page no time to change. */
export async function doubleClick(target: Locator, gapMs: number): Promise<void> {
  await target.hover();
  const { mouse } = target.page();
  for (const clickCount of [1, 2]) {
    if (clickCount > 1) await pause(gapMs);
    await mouse.down({ clickCount });
    await mouse.up({ clickCount });
  }
}

/** Whether the whole element is in the window, and neither clipped nor covered, without scrolling. */
export async function isInView(target: Locator): Promise<boolean> {
  await target.waitFor();
  return target.evaluate((element) => {
    const { x, y, width, height } = element.getBoundingClientRect();
    return [y + 2, y + height - 2].every((at) =>
      element.contains(element.ownerDocument.elementFromPoint(x + width / 2, at)),
    );
  });
}
