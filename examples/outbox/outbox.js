export const TABLE = `CREATE TABLE IF NOT EXISTS outbox (
  id uuid PRIMARY KEY DEFAULT gen_random_uuid(), queue text NOT NULL, value jsonb NOT NULL)`;

/** Call it inside the transaction that changes your data. */
export function addJob(db, queue, value) {
  return db.query('INSERT INTO outbox (queue, value) VALUES ($1, $2)', [queue, JSON.stringify(value)]);
}

/** Turns up to 100 rows into jobs, and returns their number. `db` is one connection, not a pool. */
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
