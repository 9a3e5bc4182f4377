/**
 * `npm run fuzz`: attacks the ports of a live cluster under traffic. Fails if a process exits, an anonymous attack causes an
 * election or exceeds the memory bound, honest clients are not served, or an acknowledged message is lost.
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { HOST } from '../../src/cluster/cluster-plan.ts'
import { withKeepAlive, sleep, systemClock } from '../../src/lib/clock.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import { systemRandom } from '../../src/lib/prng.ts'
import { type Attack, attacks, type AttackContext } from './attacks.ts'
import { HonestClients } from './honest-clients.ts'
import { RequestFuzzer } from './requests.ts'
import { exitedProcesses, peakRssMb, startTarget, termOf } from './target.ts'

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

const counts = { passed: 0, failed: 0 }

async function step(name: string, run: () => Promise<string>): Promise<void> {
  try {
    console.log(`ok   ${name}: ${await run()}`)
    counts.passed++
  } catch (error) {
    console.log(`FAILED ${name} (--seed ${seed}): ${errorMessage(error)}`)
    counts.failed++
  }
}

async function withstand(
  attack: Attack,
  context: Omit<AttackContext, 'signal'>,
  clients: HonestClients,
): Promise<string> {
  const { target } = context
  const term = termOf(target)
  const { acknowledged, failedSends } = clients
  const durationMs = (seconds * 1_000 * attack.weight) / chosen.reduce((sum, { weight }) => sum + weight, 0)
  const end = new AbortController()
  const attacking = attack.run({ ...context, signal: end.signal })
  // The attack continues until the honest clients have been served during it.
  const served = sleep(systemClock, Math.min(durationMs / 4, 500)).then(async () => {
    const leader = target.nodes.find(({ status }) => status?.role === 'leader') ?? target.nodes[0]
    const attempts = await clients.sendLarge(`${HOST}:${leader?.plan.ports.client}`)
    await clients.progress()
    return attempts
  })
  const crash = Promise.race(target.nodes.map(({ ended }) => ended))
  await Promise.race([Promise.allSettled([served, sleep(systemClock, durationMs)]), crash])
  end.abort()
  const connections = await attacking
  const checkAlive = (): void => {
    if (exitedProcesses(target).length > 0) throw new Error(`exited: ${exitedProcesses(target).join(', ')}`)
  }
  checkAlive()
  const attempts = await served
  await clients.progress()
  checkAlive()
  const peaks = peakRssMb(target)
  const memory = `peak RSS ${peaks.map(([id, mb]) => `${id} ${mb}`).join(', ')} MB`
  if (attack.isAuthenticated !== true) {
    if (termOf(target) !== term) throw new Error(`the term rose from ${term} to ${termOf(target)}`)
    if (peaks.some(([, mb]) => mb > RSS_MB_MAX)) throw new Error(`${memory}, more than ${RSS_MB_MAX}`)
  }
  const sends = `${clients.acknowledged - acknowledged} sends acknowledged, ${clients.failedSends - failedSends} failed`
  return `${connections} connections; ${sends}; 4 MB sent at attempt ${attempts}; ${memory}`
}

/** Prints the errors that the servers logged, because CI does not keep their files. */
function printErrors(): void {
  for (const file of readdirSync(dir, { recursive: true, encoding: 'utf8' })) {
    if (!/(node|namesrv)\.log$/.test(file)) continue
    const lines = readFileSync(join(dir, file), 'utf8').split('\n')
    for (const line of lines.filter((text) => !/^$|"level":[1-4]0/.test(text)).slice(-10))
      console.log(`${file}: ${line}`)
  }
}

const dir = mkdtempSync(join(tmpdir(), 'raftmq-fuzz-'))
console.log(`seed ${seed}`)
await withKeepAlive(systemClock, async () => {
  const fuzzer = await RequestFuzzer.load()
  const target = await startTarget({ dir, isSecured: !values.open, hasTls: values.tls, electionTimeoutMs })
  const clients = new HonestClients(target.namesrv)
  try {
    await clients.start()
    for (const attack of chosen) {
      await step(attack.name, () => withstand(attack, { target, fuzzer, seed, usesTls: values.tls }, clients))
      if (exitedProcesses(target).length > 0) return printErrors()
    }
    await step('no-loss', () =>
      clients.verify().then(() => `all ${clients.acknowledged} acknowledged messages consumed`),
    )
  } finally {
    await clients.close()
    await target.kill()
  }
})
if (counts.failed > 0 || values.keep) console.log(`kept: ${dir}`)
else rmSync(dir, { recursive: true, force: true })
console.log(`${counts.passed} passed, ${counts.failed} failed, 0 skipped`)
process.exit(counts.failed === 0 ? 0 : 1)
