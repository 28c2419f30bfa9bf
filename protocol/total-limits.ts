/** The refusals of the stacks and the maps at their total limits. They are replicated answers, so they never change. */
export const AT_LIMIT = {
  stacks: 'The stacks have reached their limit.',
  maps: 'The maps have reached their limit.',
};

/** Whether the message of an error has one of these texts, to which it may add details. */
export function saysAtLimit(message: string): boolean {
  return Object.values(AT_LIMIT).some((text) => message.includes(text.slice(0, -1)));
}
