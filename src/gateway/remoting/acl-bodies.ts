/** What users may do, between the table's rows and the bodies of the wire (RocketMQ AclConverter), with its refusals. */
import type { AclInfo } from '../../remoting/bodies/auth.ts'
import { refusal } from '../../broker/common/errors.ts'
import type { Policy, PolicyEntry } from '../../broker/metadata/acls.ts'
import { isAddressRange } from '../../net/address-ranges.ts'
import { actions } from './required-permissions.ts'
import { parseResource, resourceText } from '../../broker/auth/resource.ts'

type PolicyInfo = AclInfo['policies'][number]
type EntryInfo = PolicyInfo['entries'][number]

/** One user's row. */
export interface Acl {
  readonly username: string
  readonly policies: readonly Policy[]
}

const SUBJECT = /^user:(.+)$/is

/** The user of `User:name`. Errors: `BROKER_NO_PERMISSION`. */
export function subjectOf(subject = ''): string {
  const username = SUBJECT.exec(subject)?.[1]
  if (username === undefined) throw refuse(`The subject ${subject === '' ? 'is null' : `${subject} is not User:NAME`}.`)
  return username
}

export function policyTypeNamed(name = ''): Policy['policyType'] {
  return name.toLowerCase() === 'default' ? 'Default' : 'Custom'
}

/** Errors: `BROKER_NO_PERMISSION`. */
export function readPolicies({ policies }: AclInfo): readonly Policy[] {
  return policies.map(({ policyType, entries }) => {
    if (entries.length === 0) throw refuse('The policy entries is empty.')
    return { policyType: policyTypeNamed(policyType), entries: entries.map(readEntry) }
  })
}

function readEntry({ resource: text = '', actions: named, sourceIps, decision = '' }: EntryInfo): PolicyEntry {
  const resource = parseResource(text)
  if (resource === undefined) throw refuse('The resource is null.')
  if (named.some((name) => name.toLowerCase() === 'any')) throw refuse('The actions can not be Any.')
  const known = actions.filter((action) => named.some((name) => name.toLowerCase() === action.toLowerCase()))
  if (known.length === 0) throw refuse('The actions is empty.')
  for (const range of sourceIps) {
    if (range.trim() === '') throw refuse('The source ip is empty.')
    if (!isAddressRange(range)) throw refuse('The source ip is invalid.')
  }
  const decided = decisions.find((one) => one.toLowerCase() === decision.toLowerCase())
  if (decided === undefined) throw refuse('The decision is null or illegal.')
  return { resource: resourceText(resource), actions: known, sourceIps, decision: decided }
}

const decisions = ['Allow', 'Deny'] as const

export function aclBody({ username, policies }: Acl): AclInfo {
  return { subject: `User:${username}`, policies }
}

export interface AclFilters {
  readonly subjectFilter?: string | undefined
  readonly resourceFilter?: string | undefined
}

/** Those whose subject and resources have the texts in them; a text that the subject has is not looked for in resources. */
export function aclsShown(all: readonly Acl[], { subjectFilter = '', resourceFilter = '' }: AclFilters): AclInfo[] {
  return all.flatMap((acl) => {
    const { subject, policies } = aclBody(acl)
    if (subject?.includes(subjectFilter.trim()) !== true) return []
    const isAll = subject.includes(resourceFilter.trim())
    const shown = policies
      .map((policy) => ({
        ...policy,
        entries: policy.entries.filter(({ resource }) => isAll || resource?.includes(resourceFilter.trim())),
      }))
      .filter(({ entries }) => entries.length > 0)
    return shown.length === 0 ? [] : [{ subject, policies: shown }]
  })
}

function refuse(why: string): Error {
  return refusal('BROKER_NO_PERMISSION', why)
}
