import t from 'tap';
import { clusterZoo } from '../bug-zoo-cluster.ts';
import { huntInCluster } from '../support/breed.ts';

t.setTimeout(240_000);
huntInCluster(t, clusterZoo);
