/**
 * Sends messages that a group's script filter accepts, rejects or fails on, while the filter is replaced by versions
 * with the same verdicts. Checks that rejected messages are never delivered, that all others are, and that the filter
 * is never lost. An async mode may lose the filter, so then only the deliveries are checked.
 */
import { AdminConnection, ScriptFilters } from '../../src/client/index.ts'
import { Verdict } from '../../src/filter/script/sandbox.ts'
import { Violation } from '../checkers/violation.ts'
import { bodyOf } from './bodies.ts'
import type { Workload } from './workload.ts'

const topic = 'screened'
const group = 'screeners'
const LONGEST_VERSION_MS = 1_000

/** A message's tag is its verdict. The simulator's sandbox returns it without running the script. */
const VERDICTS = [Verdict.rejected, Verdict.rejected, Verdict.accepted, Verdict.exception, Verdict.timeout] as const
const SOURCE = `({ tag }) => {
  if (tag !== '${Verdict.accepted}' && tag !== '${Verdict.rejected}') throw new Error('injected filter failure')
  return tag === '${Verdict.accepted}'
}`

export const scriptFilters: Workload = {
  topics: [topic],
  idPrefix: 'sf',
  senders: 3,
  async start(run) {
    const { driver } = run
    const { random } = driver
    const filters = new ScriptFilters(run.own(new AdminConnection(driver.clientOptions())))
    const setFilter = async (version: string): Promise<void> => {
      await filters.set(group, `${SOURCE} // ${version}`)
      driver.note(`filter version ${version} is acknowledged`)
    }
    await driver.retry(() => setFilter('first'))
    const producer = await run.producer('screened')
    await run.consume({ topic, group }, (id, { tag }) => {
      run.finish(id)
      run.guardUnlessUndone(run.setUp, () => {
        if (tag === String(Verdict.rejected)) {
          throw new Violation('phantom', `${id} was delivered although the filter rejects it`)
        }
      })
    })
    let replaceAtMs = 0
    return {
      send(id) {
        if (driver.nowMs() >= replaceAtMs) {
          replaceAtMs = driver.nowMs() + random.next() * LONGEST_VERSION_MS
          setFilter(id).catch(() => undefined)
        }
        const verdict = VERDICTS[random.integer(0, VERDICTS.length - 1)]
        if (verdict === Verdict.rejected) run.finish(id)
        return producer.send({ topic, body: bodyOf(id), tag: String(verdict) })
      },
      async check() {
        const listed = await driver.retry(() => filters.list(group))
        // A request whose outcome was unknown may take effect after a later one, so any version is valid.
        if (listed.filters.length > 0) return
        run.guardUnlessUndone(run.setUp, () => {
          throw new Violation('rollback', `the acknowledged filter of ${group} is missing`)
        })
      },
    }
  },
}
