/** The actions of the HTTP API: one for each route, generated from its schema. */
import { request } from 'node:http'
import * as z from 'zod'
import { requestOf, type RouteName, routes } from '../../src/http-api/api/routes.ts'
import type { Description } from '../../src/lib/guards.ts'
import { type Action, action, type Client, CLOSED, type Exchange, FAILED, OK } from './client.ts'
import { login } from './target.ts'

const authorization = `Basic ${Buffer.from(`${login.username}:${login.password}`).toString('base64')}`

function exchange(client: Client, name: RouteName, input: object): Exchange {
  const { url, method, headers, body = '' } = requestOf(name, input)
  const content = Buffer.from(body)
  const send = (): Promise<string> =>
    new Promise((resolve) => {
      const options = { method, agent: false, headers: { authorization, ...headers } }
      const call = request(`http://${client.target.addressOf('http')}${url}`, options, (response) => {
        const { statusCode = 0 } = response
        let start = ''
        response.on('data', (chunk: Buffer) => {
          start ||= chunk.toString('latin1', 0, 8_192)
        })
        response.on('close', () => {
          const receipt = /"receipt":"([^"]+)"/.exec(start)?.[1]
          if (receipt !== undefined) client.names.set('receipt', receipt)
          if (!response.complete) resolve(CLOSED)
          resolve(statusCode < 300 ? OK : `${statusCode === 500 ? FAILED : ''}${statusCode} ${start.slice(0, 200)}`)
        })
      })
      call.on('error', () => resolve(CLOSED)).end(content)
    })
  return { bytes: url.length + content.length, send }
}

function descriptionOf(
  schema: z.core.JSONSchema._JSONSchema | z.core.JSONSchema._JSONSchema[] | undefined,
): Description {
  if (typeof schema !== 'object' || Array.isArray(schema)) return { kind: 'unknown' }
  const { type, properties, required = [] } = schema
  if (schema.enum !== undefined) return { kind: 'literal', choices: schema.enum }
  if (schema.anyOf !== undefined) return { kind: 'either', choices: schema.anyOf.map(descriptionOf) }
  if (type === 'string') return { kind: 'string', max: schema.maxLength ?? Infinity }
  if (type === 'boolean') return { kind: 'boolean' }
  if (type === 'array') return { kind: 'list', item: descriptionOf(schema.items), max: schema.maxItems ?? Infinity }
  if (type !== 'object') return { kind: 'number', min: schema.minimum ?? 0, max: Infinity, isInteger: true }
  if (properties === undefined) {
    return { kind: 'record', key: { kind: 'unknown' }, item: descriptionOf(schema.additionalProperties), max: Infinity }
  }
  const fields = Object.entries(properties).map(([name, field]): [string, Description] => {
    const value = descriptionOf(field)
    return [name, required.includes(name) ? value : { kind: 'optional', value }]
  })
  return { kind: 'struct', fields: Object.fromEntries(fields) }
}

const isRouteName = (name: string): name is RouteName => name in routes

export const httpActions: readonly Action[] = [
  ...Object.keys(routes)
    .filter(isRouteName)
    .map((name) => {
      const description = descriptionOf(z.toJSONSchema(routes[name].input, { io: 'input' }))
      const traits =
        name === 'sendMessage'
          ? ({ role: 'store' } as const)
          : { weight: /Messages?$|DeadLetters/.test(name) ? 6 : 0.5 }
      return action<object>(
        `http ${name}`,
        traits,
        (g) => g.described(description),
        (input, client) => exchange(client, name, input),
      )
    }),
  action(
    'read http',
    { role: 'read' },
    (g) => g.object({}),
    (_, client) => exchange(client, 'tailMessages', { topic: client.topic }),
  ),
]
