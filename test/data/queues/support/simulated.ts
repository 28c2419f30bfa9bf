import { Client } from '../../../../lib/client.ts';
import { Deployment } from '../../../sim/pairs/deployment.ts';

/** Runs a program in virtual time, with two clients: one to look with, and one for the app. */
export async function simulated<Result>(
  main: (client: Client, app: Client, deployment: Deployment) => Promise<Result>,
): Promise<Result> {
  const deployment = new Deployment({ seed: 1 });
  let result!: Result;
  await deployment.run(async () => {
    await deployment.ready();
    result = await deployment.administer(async (client) => {
      await using app = await Client.connect({ addresses: deployment.addresses });
      return await main(client, app, deployment);
    });
  });
  return result;
}
