/** Reads what SDKs say about themselves, which each does in its own way. */
import type { OfGroup, OfQueue, OfTopic, Requests } from './protocol.ts'
import type { Call } from './call.ts'

export function header({ headers }: Pick<Call, 'headers'>, name: string): string {
  const value = headers[name]
  return typeof value === 'string' ? value : ''
}

export const isNodeSdk = (call: Pick<Call, 'headers'>): boolean =>
  ['HTTP', 'NODE_JS'].includes(header(call, 'x-mq-language'))

/** The fields of all requests that lead to a resource. */
type NamesResources = Partial<OfTopic & OfGroup & OfQueue & Requests['SendMessage'] & Requests['Telemetry']>

/** Some SDKs send their namespace only in the header, some only in resources, and some not in every resource. */
export function namespaceOf(call: Pick<Call, 'headers'>, request: NamesResources): string | undefined {
  const { topic, group, messageQueue, messages, settings } = request
  const resources = [
    group ?? settings?.subscription?.group,
    topic ?? messageQueue?.topic ?? messages?.[0]?.topic ?? settings?.publishing?.topics[0],
  ]
  return (
    resources[0]?.resourceNamespace || resources[1]?.resourceNamespace || header(call, 'x-mq-namespace') || undefined
  )
}
