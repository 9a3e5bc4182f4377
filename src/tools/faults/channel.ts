/**
 * Calls in both directions over a pair of streams, as lines of JSON. It lets one process use the fault target of
 * another.
 */
import { errorMessage } from '../../lib/errors.ts'
import { arrayOf, either, type Guard, isCount, isObject, isString, maybe, shape } from '../../lib/guards.ts'
import { tryParseJson } from '../../lib/json.ts'
import { FaultAction, type FaultTarget, TargetNode } from './target.ts'

type Method = (request: unknown) => Promise<string | void>
export type Methods = Readonly<Record<string, Method>>

const Message = either(
  shape({ id: isCount, method: isString, request: isObject }),
  shape({ id: isCount, result: isString, error: maybe(isString) }),
)
const MAX_LINE_CHARS = 4 * 2 ** 20

/** A method whose request is validated. */
export function method<Request>(
  guard: Guard<Request>,
  run: (request: Request) => Promise<string | void> | void,
): Method {
  return async (request) => {
    if (!guard(request)) throw new Error('malformed request; both sides must run the same version of RaftMQ')
    return run(request)
  }
}

export class Channel {
  readonly #output: NodeJS.WritableStream
  readonly #methods: ReadonlyMap<string, Method>
  readonly #calls = new Map<number, PromiseWithResolvers<string>>()
  readonly #closed = Promise.withResolvers<void>()
  readonly #peer: string
  #lastId = 0
  #isClosed = false

  /** `peer` names the other side in errors. */
  constructor(peer: string, input: NodeJS.ReadableStream, output: NodeJS.WritableStream, methods: Methods) {
    this.#peer = peer
    this.#output = output
    this.#methods = new Map(Object.entries(methods))
    let rest = ''
    input.setEncoding('utf8')
    input.on('data', (text: string) => {
      const lines = (rest + text).split('\n')
      rest = this.#isClosed ? '' : (lines.pop() ?? '')
      for (const line of lines) this.#receive(line)
      if (rest.length > MAX_LINE_CHARS) this.close()
    })
    for (const event of ['end', 'close', 'error']) input.on(event, () => this.close())
  }

  /** Resolves when either side has closed the channel, or the other one has sent something else than a message. */
  get closed(): Promise<void> {
    return this.#closed.promise
  }

  call(name: string, request: object = {}): Promise<string> {
    if (this.#isClosed) return Promise.reject(this.#lost())
    const call = Promise.withResolvers<string>()
    this.#calls.set(++this.#lastId, call)
    this.#send({ id: this.#lastId, method: name, request })
    return call.promise
  }

  close(): void {
    this.#isClosed = true
    for (const call of this.#calls.values()) call.reject(this.#lost())
    this.#calls.clear()
    this.#closed.resolve()
  }

  #lost(): Error {
    return new Error(`the connection to ${this.#peer} was lost`)
  }

  #send(message: object): void {
    if (!this.#isClosed) this.#output.write(`${JSON.stringify(message)}\n`)
  }

  #receive(line: string): void {
    const message = tryParseJson(line)
    if (this.#isClosed || !Message(message)) return this.close()
    const { id } = message
    if ('method' in message) {
      const done = this.#methods.get(message.method)?.(message.request) ?? Promise.reject(new Error('unknown method'))
      return void done.then(
        (result) => this.#send({ id, result: result ?? '' }),
        (error: unknown) => this.#send({ id, result: '', error: errorMessage(error) }),
      )
    }
    const call = this.#calls.get(id)
    this.#calls.delete(id)
    if (message.error === undefined) call?.resolve(message.result)
    else call?.reject(new Error(message.error))
  }
}

/** Serves `target` to a `remoteTarget`. The caller must heal it when the channel closes. */
export function targetMethods(target: FaultTarget): Readonly<Record<keyof FaultTarget, Method>> {
  return {
    describe: method(shape({ action: FaultAction, node: TargetNode }), (the) => target.describe(the.action, the.node)),
    inject: method(shape({ action: FaultAction, nodes: arrayOf(TargetNode, 64) }), ({ action, nodes }) =>
      target.inject(action, nodes),
    ),
    heal: () => target.heal(),
  }
}

export function remoteTarget(call: Channel['call']): FaultTarget {
  return {
    describe: (action, node) => call('describe', { action, node }),
    inject: async (action, nodes) => void (await call('inject', { action, nodes })),
    heal: async () => void (await call('heal')),
  }
}
