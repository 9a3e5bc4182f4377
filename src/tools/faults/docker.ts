/** Faults in Docker containers, with or without Compose. */
import type { Clock } from '../../lib/clock.ts'
import {
  arrayOf,
  either,
  type Guard,
  type Guarded,
  isBoolean,
  isString,
  literal,
  maybe,
  recordOf,
  shape,
} from '../../lib/guards.ts'
import { isLoopback, isWildcard } from '../../lib/hosts.ts'
import { AGENT_SETTINGS, CONTROL_SIGNAL, SIMULATIONS } from '../../local-cluster/faults/node-faults.ts'
import type { CommandSource, FaultCommands } from './command-target.ts'
import { type Argv, queryProgram, runProgram } from './programs.ts'
import { endpointOf, endsProcess, nodeName, type TargetNode } from './target.ts'

const optional = <T>(guard: Guard<T>): Guard<T | null | undefined> => maybe(either(guard, literal(null)))

const Container = shape({
  Id: isString,
  Name: isString,
  Config: shape({ Hostname: isString, Env: optional(arrayOf(isString)) }),
  HostConfig: shape({ NetworkMode: isString, AutoRemove: optional(isBoolean) }),
  NetworkSettings: shape({
    Ports: optional(recordOf(optional(arrayOf(shape({ HostIp: isString, HostPort: isString }))))),
    Networks: optional(
      recordOf(
        shape({
          IPAddress: isString,
          Aliases: optional(arrayOf(isString)),
          IPAMConfig: optional(shape({ IPv4Address: maybe(isString), IPv6Address: maybe(isString) })),
        }),
      ),
    ),
  }),
})
type Container = Guarded<typeof Container>

const DEFAULT_BROKER_PORT = '10911'

/** Without `project`, considers every running container. */
export function dockerCommands(clock: Clock, project: string | undefined): CommandSource {
  const scope = project === undefined ? 'running container' : `running container of the Compose project ${project}`
  const filter = project === undefined ? [] : ['--filter', `label=com.docker.compose.project=${project}`]
  return async (action, node): Promise<FaultCommands> => {
    const ids = (await runProgram(clock, ['docker', 'ps', '--quiet', ...filter])).split(/\s+/).filter(Boolean)
    if (ids.length === 0) throw new Error(`there is no ${scope}`)
    const all = await queryProgram(clock, ['docker', 'inspect', '--type', 'container', ...ids], arrayOf(Container))
    const [container, ...others] = containersOf(node, all)
    if (container === undefined || others.length > 0) {
      throw new Error(
        `${container === undefined ? 'no' : 'more than one'} ${scope} serves ${nodeName(node)} at ${node.address}; ` +
          'choose a project with --target compose:PROJECT, or write the commands for --target commands:FILE',
      )
    }
    const name = nameOf(container)
    const subject = `container ${name}`
    if (action === 'pause') return { subject, inject: [['docker', 'pause', name]], heal: [['docker', 'unpause', name]] }
    if (endsProcess(action) && container.HostConfig.AutoRemove === true) {
      throw new Error(`cannot kill ${subject}: it was started with --rm, so Docker would delete it`)
    }
    const kill: Argv = ['docker', 'kill', name]
    const start: Argv = ['docker', 'start', name]
    if (action === 'kill') return { subject, inject: [kill], heal: [start] }
    const controlFile = controlFileOf(container)
    if (controlFile === undefined || node.pid === null) {
      if (action === 'isolate') return { subject, ...disconnection(container, all) }
      throw new Error(`docker cannot ${action} ${subject}; write your own commands for --target commands:FILE`)
    }
    const tell = (fault: string, more = ''): Argv => {
      const script = `echo ${fault} >${controlFile} && kill -${CONTROL_SIGNAL} ${node.pid}${more}`
      return ['docker', 'exec', name, 'sh', '-c', script]
    }
    const killAfterMs = SIMULATIONS[action].steps?.reduce((sum, { forMs }) => sum + forMs, 0)
    if (killAfterMs === undefined) return { subject, isSimulated: true, inject: [tell(action)], heal: [tell('none')] }
    const inject = [tell(action, ` && sleep ${killAfterMs / 1_000}`), kill]
    return { subject, isSimulated: true, inject, heal: [start] }
  }
}

/** Undefined unless the container runs the fault agent, as those of deploy/compose do. */
function controlFileOf({ Config }: Container): string | undefined {
  const settings = Config.Env?.find((line) => line.startsWith(`${AGENT_SETTINGS}=`)) ?? ''
  // The path becomes part of a script.
  return /"controlFile": *"(\/[\w/-]+)"/.exec(settings)?.[1]
}

const nameOf = ({ Name }: Container): string => Name.replace(/^\//, '')

/** The address of a shared network namespace says nothing about which of its containers listens on a port. */
function hasOwnNetwork(container: Container, all: readonly Container[]): boolean {
  const modes = [container.Id, nameOf(container)].map((name) => `container:${name}`)
  const isShared = all.some(({ HostConfig }) => modes.includes(HostConfig.NetworkMode))
  return !isShared && !/^(?:host$|none$|container:)/.test(container.HostConfig.NetworkMode)
}

/** The containers that the most specific evidence points to. */
function containersOf(node: TargetNode, all: readonly Container[]): readonly Container[] {
  const { host, port } = endpointOf(node)
  const isConfigured = ({ Config }: Container): boolean => {
    const setting = (key: string): string | undefined =>
      Config.Env?.find((line) => line.startsWith(`RAFTMQ_BROKER_${key}=`))?.replace(/^\w+=/, '')
    const isOfGroup = (setting('BROKER_NAME') ?? node.broker) === node.broker
    return isOfGroup && setting('BROKER_IP1') === host && (setting('LISTEN_PORT') ?? DEFAULT_BROKER_PORT) === port
  }
  const hasHost = (container: Container): boolean => {
    const networks = Object.values(container.NetworkSettings.Networks ?? {})
    const names = networks.flatMap(({ IPAddress, Aliases }) => [IPAddress, ...(Aliases ?? [])])
    return [nameOf(container), container.Config.Hostname, ...names].includes(host)
  }
  const publishes = ({ NetworkSettings }: Container): boolean =>
    Object.values(NetworkSettings.Ports ?? {}).some((bindings) =>
      bindings?.some(({ HostIp, HostPort }) => {
        return HostPort === port && (HostIp === host || (isLoopback(host) && isWildcard(HostIp)))
      }),
    )
  const separate = all.filter((container) => hasOwnNetwork(container, all))
  const candidates = [all.filter(isConfigured), separate.filter(hasHost), separate.filter(publishes)]
  return candidates.find(({ length }) => length > 0) ?? []
}

const flag = (option: string, value = ''): string[] => (value === '' ? [] : [`--${option}=${value}`])

/** Docker forgets the addresses and aliases of a container that is disconnected, so they are passed again. */
function disconnection(container: Container, all: readonly Container[]): Pick<FaultCommands, 'inject' | 'heal'> {
  const name = nameOf(container)
  const [first, ...others] = Object.entries(container.NetworkSettings.Networks ?? {})
  if (first === undefined || others.length > 0 || !hasOwnNetwork(container, all)) {
    const reason = others.length > 0 ? 'is on several networks' : 'shares its network namespace'
    throw new Error(`cannot isolate container ${name}, because it ${reason}; use pause-leader instead`)
  }
  const [network, { Aliases, IPAMConfig }] = first
  const settings = [
    ...flag('ip', IPAMConfig?.IPv4Address),
    ...flag('ip6', IPAMConfig?.IPv6Address),
    ...(Aliases ?? []).flatMap((alias) => flag('alias', alias)),
  ]
  const connect: Argv = ['docker', 'network', 'connect', ...settings, network, name]
  return { inject: [['docker', 'network', 'disconnect', network, name]], heal: [connect] }
}
