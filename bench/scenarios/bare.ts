/**
 * Scenario `bare`: what Node itself takes for a send that three processes hold: clients, a leader and two followers that pass
 * bytes on and write them down, without anything of a broker.
 */
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { runBareClients, startBareGroup } from '../bare-group.ts'
import type { Bench, Measured, Metric, Scenario } from '../scenario.ts'

const RUNS = 3

const rows = (['async', 'sync'] as const).flatMap((flush) => [64, 1].map((clients) => ({ flush, clients })))
type Row = (typeof rows)[number]

export const bare: Scenario = {
  name: 'bare',
  title: 'processes that pass bytes on and write them down: what Node takes for a send without a broker, in turns',
  run: measure,
}

async function measure(bench: Bench): Promise<Measured> {
  const runs = bench.isQuick ? 1 : RUNS
  const found = rows.map((row) => ({ row, rates: [] as number[], p50s: [] as number[] }))
  for (let run = 1; run <= runs; run++) {
    for (const { row, rates, p50s } of found) {
      const { perSecond, p50Ms } = await runOnce(bench, row, run)
      bench.say(`${nameOf(row)}: ${Math.round(perSecond)}/s, p50 ${p50Ms.toFixed(3)} ms`)
      rates.push(perSecond)
      p50s.push(p50Ms)
    }
  }
  return {
    metrics: found.flatMap(({ row, rates, p50s }): Metric[] => [
      { name: `${nameOf(row)}: rate`, unit: '/s', values: rates },
      { name: `${nameOf(row)}: p50`, unit: 'ms', values: p50s },
    ]),
    notes: [],
  }
}

function nameOf({ flush, clients }: Row): string {
  return `${flush} flush, ${clients === 1 ? 'one in flight' : `${clients} clients with one in flight each`}`
}

async function runOnce(
  bench: Bench,
  { flush, clients }: Row,
  run: number,
): Promise<{ perSecond: number; p50Ms: number }> {
  const dir = join(bench.dir, `${flush}-${clients}-${run}`)
  mkdirSync(dir, { recursive: true })
  const { leader, followers } = await startBareGroup(bench.children, dir, flush)
  const measured = await runBareClients(bench, leader, clients)
  await Promise.all([leader, ...followers].map(({ child }) => bench.children.stop(child)))
  return measured
}
