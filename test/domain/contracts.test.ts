import { readdirSync } from 'node:fs'
import { expect, test } from 'vitest'
import { features } from '../../src/broker/features.ts'
import { defineOperations, query } from '../../src/broker/foundation/api/operation.ts'
import { onCluster } from '../../src/broker/foundation/api/permissions.ts'
import { decodeJson } from '../../src/client/core/responses.ts'
import { drainContracts } from '../../src/domain/contracts/drains.ts'
import { isObject } from '../../src/lib/guards.ts'

const directory = new URL('../../src/domain/contracts/', import.meta.url)

test('the broker serves every contract as a public operation, with the guards of the contract', async () => {
  const modules = await Promise.all(readdirSync(directory).map((file) => import(new URL(file, directory).href)))
  const contracts = modules
    .flatMap((module) => Object.entries<unknown>(module))
    .flatMap(([name, table]) => (/^(?!define)\w+Contracts$/.test(name) && isObject(table) ? Object.entries(table) : []))
  const operations = new Map(features.flatMap((feature) => Object.entries(feature.operations ?? {})))
  expect(contracts.map(([name]) => name)).toContain('describeDrain')
  for (const [name, contract] of contracts) expect(operations.get(name), name).toMatchObject(Object(contract))
})

test('an operation cannot be declared with the contract of another', () => {
  const planDrain = query({ ...drainContracts.describeDrain, runsOn: 'leader', permissions: onCluster('Get') })
  expect(() => defineOperations({ planDrain })).toThrow('planDrain is declared with the contract of another operation')
})

test('the client reads `null` as no result', () => {
  expect(decodeJson(drainContracts.undrainBrokerGroup.result, 'result', 'null')).toBeUndefined()
})

test.each(['', '{', 'null', '{"warnings":[1]}'])('the client reports the result %j as a protocol error', (text) => {
  expect(() => decodeJson(drainContracts.checkDrain.result, 'result', text)).toThrow(
    expect.objectContaining({ code: 'CLIENT_PROTOCOL' }),
  )
})
