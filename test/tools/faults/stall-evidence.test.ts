import { expect, test } from 'vitest'
import type { NodeStatus } from '../../../src/net/status/node-status.ts'
import { StallEvidence } from '../../../src/tools/faults/stall-evidence.ts'
import { statusOf } from '../../support/node-status.ts'

const runtime = (flushedOffset: number, endOffset: number, unfitMembers: readonly object[] = []) =>
  statusOf({ role: 'leader', nodeId: 'n0', flushedOffset, endOffset, unfitMembers: JSON.stringify(unfitMembers) })

/** The results for responses that are two seconds apart. */
function results(responses: readonly NodeStatus[], evidence = new StallEvidence()): boolean[] {
  return responses.map((response, at) => evidence.update(response, at * 2_000, 0))
}

test('a disk has stalled when the node has data to flush and flushes none, even if it says nothing', () => {
  expect(results([runtime(5, 9), runtime(5, 20), runtime(20, 20)])).toEqual([false, true, true])
})

test('a node that flushes, has nothing to flush or may wait longer has not stalled', () => {
  expect(results([runtime(5, 9), runtime(9, 20), runtime(20, 20), runtime(20, 20)])).not.toContain(true)
  expect(results([runtime(5, 9), runtime(5, 20)], new StallEvidence(5_000))).not.toContain(true)
})

test("takes a node's word only about its own disk", () => {
  const reports = ['n1', 'n0'].map((member) => runtime(5, 5, [{ member, cause: 'disk-slow', detail: 'hangs' }]))
  expect(results(reports)).toEqual([false, true])
})

test('a stock broker has stalled when it acknowledges nothing', () => {
  const evidence = new StallEvidence()
  expect([100, 2_000].map((silentMs) => evidence.update(statusOf({}), 0, silentMs))).toEqual([false, true])
})
