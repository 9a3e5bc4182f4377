/**
 * `npm run fuzz`: attacks the ports of a live cluster under traffic. Fails if a process exits, an anonymous attack causes an
 * election or exceeds the memory bound, honest clients are not served, or an acknowledged message is lost.
 */
import { parseArgs } from 'node:util'
import { withKeepAlive, systemClock } from '../../src/lib/clock.ts'
import { systemRandom } from '../../src/lib/prng.ts'
import { attacks } from './attacks.ts'
import { HonestClients } from './honest-clients.ts'
import { RequestFuzzer } from './requests.ts'
import { exitedProcesses, startTarget } from './target.ts'
import { Trial, withstand } from './trial.ts'

const RSS_MB_MAX = 400
const USAGE = `npm run fuzz -- [options]
  --seconds N              total time of all attacks (default 30)
  --seed N                 of the generated input (default: random)
  --attack NAME            only this one; repeatable: ${attacks.map(({ name }) => name).join(', ')}
  --open                   without authentication and cluster secret
  --tls                    floods use TLS (needs openssl)
  --election-timeout-ms N  default 3000, so that a busy machine causes no election by itself
  --keep                   keep logs and data even if everything passes`

const { values } = parseArgs({
  options: {
    seconds: { type: 'string', default: '30' },
    seed: { type: 'string', default: `${systemRandom.integer(1, 1e6)}` },
    attack: { type: 'string', multiple: true },
    open: { type: 'boolean', default: false },
    tls: { type: 'boolean', default: false },
    'election-timeout-ms': { type: 'string', default: '3000' },
    keep: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false },
  },
})
const [seconds, seed, electionTimeoutMs] = [
  Number(values.seconds),
  Number(values.seed),
  Number(values['election-timeout-ms']),
]
const chosen = attacks.filter(
  ({ name, needsSecurity }) => (values.attack?.includes(name) ?? true) && !(values.open && needsSecurity === true),
)
const isValid =
  [seconds, seed, electionTimeoutMs].every((value) => value > 0) && chosen.length >= (values.attack?.length ?? 1)
if (values.help || !isValid) {
  console.log(USAGE)
  process.exit(values.help ? 0 : 2)
}

const totalWeight = chosen.reduce((sum, { weight }) => sum + weight, 0)
const trial = new Trial('fuzz', seed)
await withKeepAlive(systemClock, async () => {
  const fuzzer = await RequestFuzzer.load()
  const target = await startTarget({ dir: trial.dir, isSecured: !values.open, hasTls: values.tls, electionTimeoutMs })
  const clients = new HonestClients(target.namesrv)
  try {
    await clients.start()
    for (const { name, weight, isAuthenticated, run } of chosen) {
      const limits = {
        durationMs: (seconds * 1_000 * weight) / totalWeight,
        rssMbMax: isAuthenticated === true ? undefined : RSS_MB_MAX,
      }
      const attack = async (signal: AbortSignal): Promise<string> =>
        `${await run({ target, fuzzer, seed, usesTls: values.tls, signal })} connections`
      await trial.step(name, () => withstand(attack, { target, clients, ...limits }))
      if (exitedProcesses(target).length > 0) return trial.printErrors()
    }
    await trial.step('no-loss', () => clients.verify())
  } finally {
    await clients.close()
    await target.kill()
  }
})
process.exit(trial.finish(values.keep))
