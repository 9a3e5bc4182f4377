/** What is measured for each operation of the catalog, or why nothing is. */
import { cliJobs } from './cli-jobs.ts'
import { clientJobs } from './client-jobs.ts'
import type { Job } from './fixtures.ts'
import { httpJobs } from './http-jobs.ts'

const prefixed = (prefix: string, table: Readonly<Record<string, Job>>): [string, Job][] =>
  Object.entries(table).map(([name, job]) => [`${prefix} ${name}`, job])

export const jobs: ReadonlyMap<string, Job> = new Map([
  ...prefixed('cli', cliJobs),
  ...prefixed('http', httpJobs),
  ...prefixed('client', clientJobs),
])

/** By reason. Each pattern matches whole names. */
const NOT_MEASURED: Readonly<Record<string, readonly string[]>> = {
  'runs a server, a load or a fault for as long as it is asked to': [
    'cli (up|namesrv|broker|proxy|console|verify|compare|bench send|bench consume|fault (inject|list|heal|wait))',
    'http (listFaults|injectFault|healFaults|waitUntilServing|getChaos|startChaosLoad|stopChaosLoad)',
  ],
  'asks no server': [
    'cli (init|completion|cert (show|create-ca|issue|renew|rotate-ca (trust|reissue|finish)))',
    'http (getSession|logout)',
    'client (confirmed|fixedQueues|haveSameSubscriptions|isClientError|json|liteBindingOf|machineRoom|machineRoomNearby)',
    'client (mayBeStored|responseCodeOf|sql|tag|TypedTopic.(message|messageAsync|valueOf|valueOfAsync|handler))',
    'client \\w+.(pause|resume|position|withSpan|monitor|waitForCapacity)',
  ],
  'is a step of the other operations of its class': [
    'client \\w+.(start|close|assign|hasSubscriptions|(start|resume|stop)Fetching|flush|leave|startOnce|checkOpen)',
    'client (Push|Pull|Pop)Consumer.(subscribe|unsubscribe)',
    'client AdminConnection.(namesrv|namesrvAt|allNamesrvs|registered|brokersOf|brokerOf|requireRoute|groupOfQueue)',
    'client (AdminConnection.(call|leader|fromEach|bodies)|GroupOffsets.commitIn|OrderedTopics.recordCreated)',
  ],
  'needs the data directory of a stopped node': [
    'cli (migrate|recover|lost list|lost resend)',
    'client Admin.acceptUntrustedVotes',
  ],
  'needs a further node, or removes one': [
    'cli (member (add|move|promote|remove|replace)|cluster remove)',
    'http (changeMembers|removeBroker)',
    'client Admin.(changeMembers|removeBrokerGroup)',
  ],
  'needs a second cluster': ['cli (cluster merge|mirror (create|set|promote|cancel|resync|delete|unfence))'],
  'needs access control, an MQTT session or tiered storage': ['http (login|endMqttSession)', 'cli tier release'],
}

export const exemptions: readonly { readonly reason: string; readonly pattern: RegExp }[] = Object.entries(
  NOT_MEASURED,
).flatMap(([reason, patterns]) => patterns.map((pattern) => ({ reason, pattern: new RegExp(`^(?:${pattern})$`) })))

export const exemptionOf = (name: string): string | undefined =>
  exemptions.find(({ pattern }) => pattern.test(name))?.reason
