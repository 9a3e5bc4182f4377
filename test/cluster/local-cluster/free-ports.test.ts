import { createServer } from 'node:net'
import { expect, test, vi } from 'vitest'
import { grpcPorts } from '../../../src/local-cluster/free-ports.ts'
import { opened } from '../../support/open.ts'

test.each([8_081, 8_091, 8_201])('the default gRPC ports of two groups avoid port %i if it is taken', async (port) => {
  // If this fails, another process has the port, which serves the test as well.
  await new Promise((resolve) =>
    opened(createServer()).on('error', resolve).on('listening', resolve).listen(port, '127.0.0.1'),
  )
  const print = vi.fn()
  expect(await grpcPorts(true, 10_911, { nodes: 3, brokers: 2, removed: [] }, print)).toMatchObject({ first: 10_913 })
  expect(print).toHaveBeenCalledWith(expect.stringContaining(String(port)))
})
