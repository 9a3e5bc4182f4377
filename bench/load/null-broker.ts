/**
 * A name server and broker that acknowledges sends at once and stores nothing, in as few steps as possible: what is left
 * when it is measured against is the client. A program: it prints its address. Given the address of another broker, it is
 * that one's name server and no more.
 */
import { createServer } from 'node:net'
import { argv, stdout } from 'node:process'
import { systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { Router } from '../../src/remoting/route.ts'
import { RemotingServer } from '../../src/remoting/server.ts'
import { onRequests } from './successes.ts'

const QUEUES = 8

async function startNullBroker(): Promise<string> {
  const server = new RemotingServer({
    host: '127.0.0.1',
    port: 0,
    clock: systemClock,
    log: silentLog,
    router: new Router({
      routes: [],
      log: silentLog,
      intercept(call) {
        if (call.code !== RequestCode.GET_ROUTEINFO_BY_TOPIC) {
          call.respond({ code: 0 })
          return true
        }
        const brokerAddrs = { 0: sink }
        const body = {
          queueDatas: [{ brokerName: 'null', readQueueNums: QUEUES, writeQueueNums: QUEUES, perm: 6 }],
          brokerDatas: [{ cluster: 'c', brokerName: 'null', brokerAddrs }],
        }
        call.respond({ code: 0, body: Buffer.from(JSON.stringify(body)) })
        return true
      },
    }),
  })
  const sink = argv[2] ?? (await startSink())
  await server.listen()
  return `127.0.0.1:${server.port}`
}

async function startSink(): Promise<string> {
  const listener = createServer({ noDelay: true }, (socket) => {
    socket.on('error', () => undefined)
    onRequests(socket, (_requests, answers) => socket.write(answers))
  })
  await new Promise<void>((resolve) => listener.listen(0, '127.0.0.1', resolve))
  const address = listener.address()
  const port = typeof address === 'object' && address !== null ? address.port : 0
  return `127.0.0.1:${port}`
}

stdout.write(`${await startNullBroker()}\n`)
