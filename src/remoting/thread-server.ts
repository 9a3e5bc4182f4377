/** The I/O thread's half of a remoting server: it passes each request to the main thread, and writes its response. */
import { present } from '../lib/assert.ts'
import { type Block, BufferLoan } from '../lib/buffer-pool.ts'
import { oncePerTurn } from '../lib/clock.ts'
import { errorCode } from '../lib/errors.ts'
import { TransitMap } from '../lib/transit-map.ts'
import { SigningKey } from '../net/signing-key.ts'
import type { MainThread } from '../net/threads/main-thread.ts'
import type { Connection } from './connection.ts'
import { type Call, type Origin, type Request, Router } from './route.ts'
import type { Overload, Refuse } from './send-window.ts'
import { RemotingServer, type ServerDeps } from './server.ts'
import { AccessField, Signatures } from './signature.ts'
import { Credit, creditOf } from './thread-credit.ts'
import { type Decoding, FromMain, ToMain } from './thread-notices.ts'

export interface ThreadServerDeps
  extends Decoding,
    Omit<ServerDeps, 'host' | 'port' | 'router' | 'clock' | 'log' | 'onConnection' | 'damagedFrames'> {
  readonly main: MainThread
  readonly overload: Overload
  /** Responds and returns true if `call` has waited too long. */
  readonly refuseOverdue: (call: Call, refuse: Refuse) => boolean
}

/** A connection, and what the main thread knows of it. */
interface Link {
  readonly id: number
  readonly connection: Connection
  readonly calls: TransitMap<number, Call>
  lastCall: number
  readonly credit: Credit
  isHeld: boolean
  /** By user name. */
  readonly keys: Map<string, { readonly key: SigningKey; readonly position: number }>
  secrets: number
  /** The size of all reply bodies so far, and how much of that was last reported as written. */
  replyBytes: number
  reportedBytes: number
}

/** The main thread overestimates the unsent bytes of a connection by at most this much, after a short delay. */
const REPORT_BYTES = 1024 * 1024
const REPORT_PERIOD_MS = 20
/** Refusals are reported in sums, so that they cost the main thread nothing. */
const REFUSALS_PERIOD_MS = 100

export class ThreadServer {
  readonly server: RemotingServer
  readonly #deps: ThreadServerDeps
  readonly #byId = new Map<number, Link>()
  readonly #byConnection = new Map<Origin, Link>()
  /** The links that have at least `REPORT_BYTES` to report. */
  readonly #unreported = new Set<Link>()
  readonly #sharedCredit = { bytes: 0 }
  /** Not yet reported, by cause. */
  readonly #refusals = new Map<string, { count: number }>()
  readonly #signatures = new Signatures()
  readonly #reportAtEndOfTurn: () => void
  #isReportDue = false

  constructor(deps: ThreadServerDeps) {
    this.#deps = deps
    const { channel, clock, log } = deps.main
    this.#reportAtEndOfTurn = oncePerTurn(clock, () => this.#report())
    const refuse: Refuse = (fields, cause, client) => {
      const reply = deps.overload.refuse(fields, cause, client)
      if (reply !== undefined) this.#refused(cause, client)
      return reply
    }
    const router = new Router({
      routes: [],
      log,
      onRejected: ({ remoteHost }) => this.#refused('inFlightBytes', remoteHost),
      intercept: (call) => {
        if (!deps.refuseOverdue(call, refuse)) this.#pass(call)
        return true
      },
    })
    this.server = new RemotingServer({
      ...deps,
      host: '',
      port: 0,
      router,
      overload: { ...deps.overload, refuse },
      clock,
      log,
      damagedFrames: { record: (_protocol, from, reason) => channel.send(ToMain.damaged, [from, reason]) },
      onConnection: (connection) => this.#open(connection),
    })
    channel.on(FromMain.reply, ([id, number, code, header, remark, overload], body, block) => {
      const link = this.#byId.get(id)
      if (link === undefined) return
      present(link.calls.take(number), 'the call of a reply').respond({
        code,
        header,
        remark,
        overload,
        body,
        loan: loanOf(block),
      })
      link.replyBytes += body.length
      if (link.replyBytes - link.reportedBytes >= REPORT_BYTES) this.#unreported.add(link)
      if (body.length > 0) this.#reportAtEndOfTurn()
    })
    channel.on(FromMain.started, ([id, creditBytes]) => {
      const link = this.#byId.get(id)
      if (link === undefined) return
      link.credit.use(-creditBytes)
      link.isHeld &&= link.credit.isUsedUp
      link.connection.handedOver(link.credit.isUsedUp, link.isHeld)
    })
    channel.on(FromMain.invoke, ([id, invocation, request, timeoutMs], body) =>
      this.#invoke(id, invocation, { ...JSON.parse(request), body }, timeoutMs),
    )
    channel.on(FromMain.authenticated, ([id, username]) => this.#byId.get(id)?.connection.authenticated(username))
    channel.on(FromMain.secret, ([id, username, secret]) => {
      const link = this.#byId.get(id)
      link?.keys.set(username, { key: new SigningKey(secret), position: link.secrets++ })
    })
    channel.on(FromMain.drain, ([id]) => this.#byId.get(id)?.connection.drain())
  }

  #open(connection: Connection): void {
    const { main } = this.#deps
    const id = main.opened(connection.socket, () => connection.close())
    const link: Link = {
      id,
      connection,
      calls: new TransitMap(),
      lastCall: 0,
      credit: new Credit(this.#sharedCredit),
      isHeld: false,
      keys: new Map(),
      secrets: 0,
      replyBytes: 0,
      reportedBytes: 0,
    }
    this.#byId.set(id, link)
    this.#byConnection.set(connection, link)
    connection.onClose(() => {
      this.#byId.delete(id)
      this.#byConnection.delete(connection)
      this.#unreported.delete(link)
      link.credit.close()
      main.closed(id)
    })
  }

  #pass(call: Call): void {
    const { main, commonFields, bodyCrcOf } = this.#deps
    const link = present(this.#byConnection.get(call.connection), 'the link of an open connection')
    const { code, version, language, oneway, fields, body } = call
    const frame = present(call.frame, 'the frame of a request')
    const { term, deadlineMs, hasWaited } = present(call.arrival, 'the stamp of a request')
    const number = ++link.lastCall
    // Until the main thread has dealt with it, a one-way request counts towards flow control like any other.
    call.hold()
    link.calls.set(number, call)
    main.channel.send(
      ToMain.call,
      [
        link.id,
        number,
        code,
        version,
        language,
        oneway,
        frame.length - body.length,
        bodyCrcOf(code, body),
        term,
        deadlineMs,
        hasWaited,
        this.#signedWith(link, call),
        commonFields.map((name) => fields.get(name)),
        this.#headerOf(call),
      ],
      [frame],
      { end: () => call.release?.() },
    )
    // Reading stops only for a request beyond the credit, so that an overloaded connection can refuse it instead.
    link.isHeld = link.credit.isUsedUp
    link.credit.use(creditOf(frame))
    link.connection.handedOver(link.credit.isUsedUp, link.isHeld)
  }

  #refused(cause: string, client: string): void {
    const { channel, clock } = this.#deps.main
    const sum = this.#refusals.get(cause)
    if (sum !== undefined) return void sum.count++
    const first = { count: 1 }
    this.#refusals.set(cause, first)
    clock.after(REFUSALS_PERIOD_MS, () => {
      this.#refusals.delete(cause)
      channel.send(ToMain.refused, [cause, client, first.count])
    })
  }

  /** The main thread decodes an invalid header again, and responds with the error. */
  #headerOf({ code, fields }: Call): unknown {
    try {
      return this.#deps.schemaOf(code)?.decode(fields)
    } catch (error) {
      if (errorCode(error) !== 'REMOTING_HEADER_INVALID') throw error
      return undefined
    }
  }

  #signedWith({ keys }: Link, { code, fields, body }: Call): number {
    if (keys.size === 0) return -1
    const request = { code, fields: fields.toRecord(), body }
    const known = keys.get(fields.get(AccessField.accessKey) ?? '')
    if (known === undefined) return -1
    return this.#signatures.isSignedBy(known.key, request, fields.get(AccessField.signature) ?? '')
      ? known.position
      : -1
  }

  #invoke(id: number, invocation: number, request: Request, timeoutMs: number): void {
    const { channel } = this.#deps.main
    const connection = this.#byId.get(id)?.connection
    if (invocation === 0) return void connection?.invokeOneway(request)
    connection?.invokeCallback(request, timeoutMs, (error, response) => {
      if (response === undefined) {
        return channel.send(ToMain.noResponse, [id, invocation, errorCode(error) === 'REMOTING_TIMEOUT'])
      }
      const { form, code, language, version, opaque, flag, remark, fields, body } = response
      const head = { form, code, language, version, opaque, flag, remark, fields: fields.entries() }
      channel.send(ToMain.response, [id, invocation, head], [body])
    })
  }

  #report(): void {
    const { main } = this.#deps
    main.reportLoad()
    for (const link of this.#unreported) {
      const written = Math.max(link.reportedBytes, link.replyBytes - link.connection.outgoingBytes)
      if (written > link.reportedBytes) main.channel.send(ToMain.written, [link.id, written])
      link.reportedBytes = written
      if (link.replyBytes - written < REPORT_BYTES) this.#unreported.delete(link)
    }
    if (this.#unreported.size === 0 || this.#isReportDue) return
    this.#isReportDue = true
    main.clock.after(REPORT_PERIOD_MS, () => {
      this.#isReportDue = false
      this.#report()
    })
  }
}

function loanOf(block: Block | undefined): BufferLoan | undefined {
  if (block === undefined) return undefined
  const loan = new BufferLoan()
  loan.add(block)
  block.release()
  return loan
}
