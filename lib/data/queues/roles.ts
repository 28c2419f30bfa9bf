import type { Role } from '../../operations/roles.ts';

/** The roles of `only` in the `--auth` file (docs/namespaces.md). */
export const QUEUE_ROLES: Readonly<Record<string, Role>> = {
  producer: { needs: ({ name }) => /^(push|cancel$|result$|info$)/.test(name) },
  // Whatever takes jobs, and whatever only their holder can do.
  worker: {
    needs: ({ name, sends }) =>
      /^(take|ack|info$)/.test(name) || sends.some((field) => field.name === 'token'),
  },
  // A cron job has a queue to itself.
  cron: { needs: () => true, names: ['cron:{}'] },
  workflow: { needs: () => true, names: ['workflow:{}', 'workflow:{}/upkeep'] },
};
