import { cordwood } from '../../cordwood.js';

export async function POST() {
  return Response.json(await (await cordwood()).counter('visits').add());
}
