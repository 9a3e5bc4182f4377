import { join } from 'node:path'
import { main, root, runNode } from './steps.mjs'
import { countStep, printTotals } from './totals.mjs'

const killsAndLinks = ['--family', 'kill', '--family', 'network']
const killsAndPower = ['--family', 'kill', '--family', 'power']

const tests = [
  { name: 'check', args: [] },
  { name: 'seaweedfs', args: [] },
  { name: 'test', args: ['--coverage'], env: { PROPERTY_SEED: 'random' } },
  { name: 'test', args: ['test/sim/ten-minutes'], env: { TEN_MINUTES_SEEDS: '1000' } },
  { name: 'test', args: ['test/cluster/foundation/storage/damaged-files'], env: { DAMAGE_ROUNDS: '16' } },
  { name: 'test-interop', args: [] },
  // It checks every survivor of a million keys.
  { name: 'bench', args: ['--only', 'compaction'] },
]

const simulation = [
  { name: 'sim', args: ['--campaign', '--seeds', '100000'] },
  { name: 'sim', args: ['--campaign', '--scope', 'node', '--seeds', '2000'] },
  { name: 'sim', args: ['--campaign', '--scope', 'cluster', '--seeds', '2000'] },
  ...['sync', 'async'].flatMap((flush) =>
    ['sync', 'async'].map((replication) => ({
      name: 'sim',
      args: ['--scope', 'cluster', '--flush', flush, '--replication', replication, '--seeds', '100'],
    })),
  ),
  { name: 'sim', args: ['--campaign', '--scope', 'tier', '--seeds', '1000'] },
  { name: 'sim', args: ['--campaign', '--scope', 'limits', '--seeds', '300'] },
  { name: 'sim', args: ['--campaign', '--scope', 'mqtt', '--seeds', '300'] },
  { name: 'sim', args: ['--campaign', '--scope', 'mirror', '--seeds', '1000'] },
  { name: 'sim', args: ['--campaign', '--scope', 'deletion', '--seeds', '500'] },
  { name: 'sim', args: ['--campaign', '--scope', 'starvation', '--seeds', '100'] },
  { name: 'sim', args: ['--campaign', '--scope', 'liveness', '--seeds', '100'] },
  { name: 'sim', args: ['--campaign', '--scope', 'space', '--seeds', '100'] },
  { name: 'test', args: ['test/sim/tier-objects'], env: { TIER_OBJECTS: '100000' } },
  { name: 'sim', args: ['--campaign', '--scope', 'backup', '--seeds', '300'] },
  { name: 'sim', args: ['--campaign', '--scope', 'slaves', '--seeds', '300'] },
  { name: 'test', args: ['test/sim/regression-seeds'], env: { REGRESSION_SEEDS: 'all' } },
  { name: 'sim-mutants', args: [] },
]

const chaos = [
  { name: 'chaos', args: ['--rounds', '20', '--record'] },
  { name: 'chaos', args: ['--scenario', 'partition-follower-10min', '--scenario', 'flapping-10min', '--record'] },
  { name: 'haproxy', args: [] },
  { name: 'chaos-failover', args: [] },
  { name: 'chaos-failover', args: ['--partial'] },
]

const chaosModes = [
  { name: 'chaos', args: [...killsAndPower, '--flush', 'async', '--rounds', '20', '--record'] },
  { name: 'chaos', args: [...killsAndLinks, '--replication', 'async', '--rounds', '10', '--record'] },
  {
    name: 'chaos',
    args: [...killsAndPower, '--flush', 'async', '--replication', 'async', '--rounds', '10', '--record'],
  },
  { name: 'chaos', args: [...killsAndLinks, '--workload', 'java', '--rounds', '10', '--record'] },
  {
    name: 'chaos',
    args: ['--scenario', 'kill-leader', '--workload', 'java-from-follower', '--rounds', '20', '--record'],
  },
]

const endurance = [{ name: 'chaos', args: ['--scenario', 'everything', '--minutes', '90', '--record'] }]

const upgrade = [{ name: 'chaos', args: ['--scenario', 'upgrade-from-previous-release', '--record'] }]

const fuzz = [
  { name: 'fuzz', args: ['--seconds', '1800'] },
  { name: 'fuzz', args: ['--seconds', '600', '--tls'] },
  { name: 'fuzz', args: ['--seconds', '600', '--open'] },
  { name: 'fuzz-cost', args: ['--seconds', '3600', '--turn-ms', '250'] },
  { name: 'fuzz-cost', args: ['--seconds', '600', '--nodes', '3', '--turn-ms', '500'] },
  { name: 'abuse', args: [] },
  {
    name: 'test',
    args: ['test/broker/foundation/auth/two-tenants'],
    env: { PROPERTY_SEED: 'random', TENANT_RUNS: '10000' },
  },
]

const deploy = [{ name: 'test-deploy', args: [] }]

const wine = [{ name: 'test-wine', args: [] }]

const suites = { tests, deploy, wine, simulation, chaos, 'chaos-modes': chaosModes, endurance, upgrade, fuzz }
const names = Object.keys(suites)

const USAGE = `npm run nightly: runs the long suites (${names.join(', ')}); set NIGHTLY_SUITE to run only one`

await main(async () => {
  const only = process.env.NIGHTLY_SUITE
  if (only && !names.includes(only)) throw new Error(`NIGHTLY_SUITE must be one of ${names.join(', ')}, not ${only}`)
  const counts = []
  for (const { name, args, env } of only ? suites[only] : Object.values(suites).flat()) {
    console.log(`\n== ${name}`)
    const output = []
    const code = await runNode(join(root, 'scripts', `${name}.mjs`), args, { capture: output, env })
    counts.push(countStep(code, Buffer.concat(output).toString()))
  }
  return printTotals(counts)
}, USAGE)
