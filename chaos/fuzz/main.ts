/**
 * `npm run chaos -- fuzz`: attacks the ports of a live cluster under traffic. Fails if a process exits, an anonymous
 * attack causes an election or exceeds the memory bound, honest clients are not served, or an acknowledged message is
 * lost.
 */
import { withKeepAlive, systemClock } from '../../src/lib/clock.ts'
import { systemRandom } from '../../src/lib/prng.ts'
import { integer, oneOf, positive } from '../../src/lib/value-types.ts'
import { argument, flagsOrExit, harnessCommand, repeated } from '../../testkit/command-line.ts'
import { attacks } from './attacks.ts'
import { HonestClients } from './honest-clients.ts'
import { RequestFuzzer } from './requests.ts'
import { exitedProcesses, startTarget } from './target.ts'
import { Trial, withstand } from './trial.ts'

const RSS_MB_MAX = 400

type Flags = {
  readonly seconds: number
  readonly seed?: number
  readonly attack?: readonly string[]
  readonly open?: true
  readonly tls?: true
  readonly electionTimeoutMs: number
  readonly keep?: true
}

const attackName = oneOf(attacks.map(({ name }) => name))
const flags = flagsOrExit<Flags>(
  harnessCommand('chaos fuzz')
    .option('--seconds <n>', 'total time of all attacks', argument(positive), 30)
    .option('--seed <n>', 'of the generated input (default: random)', argument(integer(1)))
    .option('--attack <name>', `only this one; repeatable: ${attackName.allowed}`, repeated(attackName))
    .option('--open', 'without authentication and cluster secret')
    .option('--tls', 'floods use TLS (needs openssl)')
    .option('--election-timeout-ms <n>', 'long, so that a busy machine causes no election', argument(positive), 3_000)
    .option('--keep', 'keep logs and data even if everything passes'),
)
const { seconds, seed = systemRandom.integer(1, 1e6), open = false, tls = false, electionTimeoutMs } = flags
const chosen = attacks.filter(
  ({ name, needsSecurity }) => (flags.attack?.includes(name) ?? true) && !(open && needsSecurity === true),
)
const impossible = flags.attack?.find((name) => !chosen.some((attack) => attack.name === name))
if (impossible !== undefined) {
  console.error(`the attack ${impossible} needs security, so it cannot be combined with --open`)
  process.exit(2)
}

const totalWeight = chosen.reduce((sum, { weight }) => sum + weight, 0)
const trial = new Trial('fuzz', seed)
await withKeepAlive(systemClock, async () => {
  const fuzzer = await RequestFuzzer.load()
  const target = await startTarget({ dir: trial.dir, isSecured: !open, hasTls: tls, electionTimeoutMs })
  const clients = new HonestClients(target.namesrv)
  try {
    await clients.start()
    for (const { name, weight, isAuthenticated, run } of chosen) {
      const limits = {
        durationMs: (seconds * 1_000 * weight) / totalWeight,
        rssMbMax: isAuthenticated === true ? undefined : RSS_MB_MAX,
      }
      const attack = async (signal: AbortSignal): Promise<string> =>
        `${await run({ target, fuzzer, seed, usesTls: tls, signal })} connections`
      await trial.step(name, () => withstand(attack, { target, clients, ...limits }))
      if (exitedProcesses(target).length > 0) return trial.printErrors()
    }
    await trial.step('no-loss', () => clients.verify())
  } finally {
    await clients.close()
    await target.kill()
  }
})
process.exit(trial.finish(flags.keep === true))
