/**
 * Serves the operations that features declare as `isPublic`, so that they need no request code or binding of their own.
 */
import { TICKET_FIELD } from '../../domain/tickets.ts'
import { type BrokerApi, promised } from '../../broker/foundation/api/broker-api.ts'
import { invalidRequest, type Operation } from '../../broker/foundation/api/operation.ts'
import { brokerError } from '../../broker/foundation/common/errors.ts'
import { errorMessage } from '../../lib/errors.ts'
import { describe, type Description } from '../../lib/guards.ts'
import { RaftmqCode } from '../../remoting/codes.ts'
import { name, required } from '../../net/shape.ts'
import { defineHeader } from '../../remoting/header.ts'
import { type Route, route } from '../../remoting/route.ts'
import { protocolRequestOf, usernameOf, withJson } from './bindings/binding.ts'
import { sessionOf } from './bindings/session.ts'
import { callThrough } from './tapped-call.ts'

export interface PublicOperationsDeps {
  /** Forwards to the leader. */
  readonly api: BrokerApi
  readonly operations: ReadonlyMap<string, Operation>
}

/** Parsing this much JSON takes a few milliseconds. */
const REQUEST_BYTES_MAX = 262_144

export function publicOperationsRoute({ api, operations }: PublicOperationsDeps): Route<unknown> {
  const protocolRequest = protocolRequestOf(RaftmqCode.CALL_OPERATION)
  return route({
    code: RaftmqCode.CALL_OPERATION,
    request: defineHeader({ operation: required(name) }),
    async handle(header, call) {
      const operation = operations.get(header.operation)
      if (operation?.isPublic !== true) {
        const known = [...operations.values()].filter(({ isPublic }) => isPublic).map((one) => one.name)
        const message = `${JSON.stringify(header.operation.slice(0, 100))} is not a public operation; this node has ${known.join(', ')}`
        throw brokerError('BROKER_UNSUPPORTED', message)
      }
      const request = parseRequest(call.body)
      if (!operation.request(request)) throw invalidRequest(operation, request)
      // A misspelled optional field must not silently select its default.
      const unknown = unknownField(describe(operation.request), request)
      if (unknown !== undefined) {
        throw brokerError(
          'BROKER_INVALID_PARAMETER',
          `${operation.name} has no field ${JSON.stringify(unknown.slice(0, 100))}`,
        )
      }
      const context = {
        principal: { username: usernameOf(call), ticket: call.fields.get(TICKET_FIELD) },
        session: sessionOf(call.connection),
        protocolRequest,
        arrival: call.arrival,
      }
      const result = await promised((done) => callThrough(call, api, [operation, context, request, done]))
      return withJson(result)
    },
  })
}

/** The name of a field, at any depth of the valid `value`, that `description` does not declare. */
function unknownField(description: Description, value: unknown): string | undefined {
  if (description.kind === 'optional') return unknownField(description.value, value)
  if (typeof value !== 'object' || value === null) return undefined
  for (const [key, item] of Object.entries(value)) {
    let unknown: string | undefined
    if (description.kind === 'list' || description.kind === 'record') unknown = unknownField(description.item, item)
    else if (description.kind === 'struct') {
      const field = Object.hasOwn(description.fields, key) ? description.fields[key] : undefined
      unknown = field === undefined ? key : unknownField(field, item)
    }
    if (unknown !== undefined) return unknown
  }
  return undefined
}

function parseRequest(body: Buffer): unknown {
  if (body.length > REQUEST_BYTES_MAX) {
    throw brokerError(
      'BROKER_INVALID_PARAMETER',
      `the request has ${body.length} bytes; the maximum is ${REQUEST_BYTES_MAX}`,
    )
  }
  try {
    return JSON.parse(body.toString())
  } catch (error) {
    throw brokerError('BROKER_INVALID_PARAMETER', `the request is not JSON: ${errorMessage(error)}`)
  }
}
