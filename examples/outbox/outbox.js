export const TABLE = `CREATE TABLE IF NOT EXISTS outbox (
  id uuid PRIMARY KEY DEFAULT gen_random_uuid(), queue text NOT NULL, value jsonb NOT NULL)`;

/** Call it inside the transaction that changes your data. */
export function addJob(db, queue, value) {
  return db.query('INSERT INTO outbox (queue, value) VALUES ($1, $2)', [queue, JSON.stringify(value)]);
}

/**
 * Turns up to 100 rows into jobs, and returns their number. `db` is one connection, not a pool.
 *
 * Call it in a loop in any number of replicas, and pause when it returns 0 or fails. If a relay dies before its commit,
 * the next one gets the same rows. A marker in the map `outbox` prevents a second push, provided that the next relay
 * runs within seven days. With BullMQ, add the job with `deduplication: { id, ttl }` instead. A job's `key` or `jobId`
 * is not enough, because it prevents duplicates only while the job exists.
 */
export async function relay(db, client) {
  await db.query('BEGIN');
  try {
    const { rows } = await db.query(`DELETE FROM outbox
      WHERE id IN (SELECT id FROM outbox LIMIT 100 FOR UPDATE SKIP LOCKED) RETURNING *`);
    await Promise.all(rows.map((row) => pushOnce(client, row)));
    await db.query('COMMIT');
    return rows.length;
  } catch (error) {
    await db.query('ROLLBACK');
    throw error;
  }
}

function pushOnce(client, { id, queue, value }) {
  return client.transaction(async (tx) => {
    if (await tx.map('outbox').get(id)) return;
    tx.map('outbox').put(id, true, { ttlMs: 7 * 86_400_000 });
    tx.queue(queue).push({ id, value });
  });
}
