import { connect } from 'node:net'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { Listeners } from '../../src/net/listeners.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { listenForHealthChecks } from '../../src/net/health-server.ts'
import { nodeSockets } from '../../src/net/sockets.ts'
import { opened } from '../support/open.ts'

test('answers health checks despite garbage and idle connections', async () => {
  const host = '127.0.0.1'
  const checks = new Map([
    ['/up', () => true],
    ['/down', () => false],
  ])
  const { port } = opened(
    await listenForHealthChecks({
      host,
      port: 0,
      checks,
      sockets: nodeSockets,
      listeners: new Listeners({ clock: systemClock, log: silentLog }),
    }),
  )
  const statusOf = (request: string | Uint8Array): Promise<string> =>
    new Promise((resolve) => {
      let text = ''
      const socket = connect(port, host)
        .on('error', () => undefined)
        .on('data', (chunk) => {
          text += String(chunk)
        })
      socket.end(request).once('close', () => resolve(text.slice(9, 12)))
    })
  for (let idle = 0; idle < 100; idle++) {
    connect(port, host)
      .on('error', () => undefined)
      .resume()
  }
  for (const bytes of await fc.sample(fc.uint8Array({ maxLength: 6_000, size: 'max' }), { seed: 1, numRuns: 50 })) {
    expect(['', '400']).toContain(await statusOf(Buffer.concat([bytes, Buffer.from('\r\n\r\n')])))
  }
  const paths = ['/up', '/up?x', '/down', '/other']
  expect(await Promise.all(paths.map((path) => statusOf(`GET ${path} HTTP/1.0\r\n\r\n`)))).toEqual([
    '200',
    '200',
    '503',
    '404',
  ])
})
