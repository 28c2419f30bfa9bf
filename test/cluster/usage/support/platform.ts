// What Kubernetes adds to a cluster: a service with a lasting address, and a Prometheus that follows the pods.
import { once } from 'node:events';
import fs from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import path from 'node:path';
import { pipeline } from 'node:stream';
import type { Test } from 'tap';
import type { TestCluster } from '../../../support/cluster/test-cluster.ts';
import { freePorts } from '../../../support/free-ports.ts';
import { root } from '../../../support/root.ts';
import { type Running, start } from '../../../support/run-program.ts';
import { testDir } from '../../../support/test-dir.ts';

/** Starts a program that ends with the test. */
export function startProcess(t: Test, ...args: Parameters<typeof start>): Running {
  const running = start(...args);
  t.teardown(async () => {
    running.child.kill('SIGKILL');
    await running.finished;
  });
  return running;
}

/** Resolves to an address that leads to the running nodes in turn, wherever they listen. */
export async function startService(t: Test, cluster: TestCluster): Promise<string> {
  let turn = 0;
  const service = createServer((client) => {
    const { live } = cluster;
    const node = connect(live[turn++ % live.length]!.clientPort, '127.0.0.1');
    pipeline(client, node, client, () => undefined);
  }).listen(0, '127.0.0.1');
  await once(service, 'listening');
  t.teardown(() => void service.close());
  return `127.0.0.1:${(service.address() as AddressInfo).port}`;
}

export interface Prometheus {
  /** Tells it the present addresses of the nodes. */
  discover(): void;
  /** Resolves to the labels of what a query yields; to none while Prometheus is starting. */
  query(expression: string): Promise<Record<string, string>[]>;
  /** Resolves to `NAMESPACE ALERT` for each alert that has fired since its start. */
  fired(): Promise<string[]>;
}

/** Starts one with the shipped rules. As on Kubernetes, its targets have a label `namespace`. */
export async function startPrometheus(t: Test, cluster: TestCluster): Promise<Prometheus> {
  const [port] = await freePorts(1);
  const directory = testDir(t);
  const [config, targets] = ['config.json', 'targets.json'].map((name) => path.join(directory, name)) as [
    string,
    string,
  ];
  const discover = (): void => {
    fs.writeFileSync(
      `${targets}.new`,
      JSON.stringify([{ targets: cluster.addresses, labels: { namespace: 'infra' } }]),
    );
    fs.renameSync(`${targets}.new`, targets);
  };
  discover();
  fs.writeFileSync(
    config,
    JSON.stringify({
      global: { scrape_interval: '5s', evaluation_interval: '5s' },
      rule_files: [path.join(root, 'deploy/alerts.yaml')],
      scrape_configs: [
        { job_name: 'cordwood', file_sd_configs: [{ files: [targets], refresh_interval: '1s' }] },
      ],
    }),
  );
  startProcess(t, 'prometheus', [
    `--config.file=${config}`,
    `--storage.tsdb.path=${path.join(directory, 'data')}`,
    `--web.listen-address=127.0.0.1:${port}`,
  ]);
  const query: Prometheus['query'] = async (expression) => {
    const url = `http://127.0.0.1:${port}/api/v1/query?query=${encodeURIComponent(expression)}`;
    const answer = await fetch(url).catch(() => null);
    if (answer === null || answer.status === 503) return [];
    if (!answer.ok) throw new Error(await answer.text());
    const { data } = (await answer.json()) as { data: { result: { metric: Record<string, string> }[] } };
    return data.result.map(({ metric }) => metric);
  };
  const fired = async (): Promise<string[]> => {
    const alerts = await query(
      'group by (exported_namespace, alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))',
    );
    return alerts
      .map((labels) => `${labels['exported_namespace'] ?? 'cluster'} ${labels['alertname']}`)
      .sort();
  };
  return { discover, query, fired };
}
