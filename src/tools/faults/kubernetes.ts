/** Faults in a release of the Helm chart, and a pod from which its brokers can be reached. */
import type { Clock } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { arrayOf, type Guarded, isCount, isObject, isString, maybe, shape } from '../../lib/guards.ts'
import { runOnExit } from '../../process/at-exit.ts'
import type { CommandSource } from './command-target.ts'
import { type Argv, queryProgram, runProgram } from './programs.ts'
import { endpointOf, nodeName } from './target.ts'

const named = shape({ name: isString })
const Pod = shape({
  metadata: shape({ name: isString, namespace: isString }),
  spec: shape({
    containers: arrayOf(
      shape({
        name: isString,
        image: isString,
        imagePullPolicy: maybe(isString),
        env: maybe(arrayOf(named)),
        securityContext: maybe(isObject),
      }),
    ),
    volumes: maybe(arrayOf(shape({ name: isString, secret: maybe(shape({ secretName: isString })) }))),
    securityContext: maybe(isObject),
    imagePullSecrets: maybe(arrayOf(isObject)),
    nodeSelector: maybe(isObject),
    tolerations: maybe(arrayOf(isObject)),
  }),
  status: shape({
    podIP: maybe(isString),
    containerStatuses: maybe(
      arrayOf(shape({ name: isString, restartCount: isCount, state: shape({ running: maybe(isObject) }) })),
    ),
  }),
})
type Pod = Guarded<typeof Pod>

/** The container in the chart's broker pods. */
const BROKER = 'broker'
const LOAD = 'load'
/** The kubelet waits 10 s before the second restart of a container, and twice as long before each further one. */
const MAX_RESTARTS = 2
/** What `kubectl exec` reports if the container ends before the command does. */
const KILLED_EXIT_CODE = 137
/** Bounds the life of a pod whose owner was killed. It exceeds the longest run. */
const LOAD_POD_SECONDS = 25 * 3_600
/** The password stays in the cluster. Arguments are passed as such, and never become part of the script. */
const AS_ADMIN =
  '[ -z "$ADMIN_PASSWORD" ] || export RAFTMQ_ACCESS_KEY=admin RAFTMQ_SECRET_KEY="$ADMIN_PASSWORD"; exec raftmq "$@"'

export class HelmRelease {
  readonly #clock: Clock
  readonly #name: string
  /** Names the context, so that a change of the current one does not redirect a run. */
  readonly #kubectl: Argv
  readonly #broker: Pod

  /** @throws if the release has no running broker. */
  static async find(clock: Clock, name: string, namespace: string | undefined): Promise<HelmRelease> {
    // Inside a pod, kubectl has no context.
    const context = await runProgram(clock, ['kubectl', 'config', 'current-context'], { allowedCodes: [1] })
    const kubectl: Argv = context.trim() === '' ? ['kubectl'] : ['kubectl', '--context', context.trim()]
    const pods = await brokerPods(clock, namespace === undefined ? kubectl : [...kubectl, '-n', namespace], name)
    const broker = pods.find((pod) => statusOf(pod)?.state.running !== undefined)
    if (broker !== undefined) return new HelmRelease(clock, name, [...kubectl, '-n', broker.metadata.namespace], broker)
    throw new Error(
      `the Helm release ${name} has no running broker in ${namespace ?? 'the current namespace'}; ` +
        'name it with --target kubernetes:NAMESPACE/RELEASE',
    )
  }

  private constructor(clock: Clock, name: string, kubectl: Argv, broker: Pod) {
    this.#clock = clock
    this.#name = name
    this.#kubectl = kubectl
    this.#broker = broker
  }

  /** Deleting a pod, even by force, sends SIGTERM first, on which a leader hands over. So the process is signalled. */
  readonly commands: CommandSource = async (action, node) => {
    if (action !== 'kill' && action !== 'pause') {
      throw new Error(`kubectl cannot ${action} a pod; write your own commands for --target commands:FILE`)
    }
    const { host } = endpointOf(node)
    const pod = (await this.#pods()).find(({ metadata, status }) => {
      const [name, , namespace] = host.split('.')
      return status.podIP === host || (name === metadata.name && namespace === metadata.namespace)
    })?.metadata.name
    if (pod === undefined) {
      throw new Error(`no pod of the Helm release ${this.#name} serves ${nodeName(node)} at ${node.address}`)
    }
    if (node.pid === null || node.pid === 1) {
      throw new Error(
        `cannot ${action} the broker in pod ${pod}: it is process 1, which ignores signals from its own container; ` +
          'upgrade the chart, which sets shareProcessNamespace',
      )
    }
    const signal = (name: string): Argv => [
      ...this.#kubectl,
      'exec',
      pod,
      '-c',
      BROKER,
      '--',
      'sh',
      '-c',
      `kill -${name} ${node.pid}`,
    ]
    const subject = `pod ${pod}`
    if (action === 'pause') return { subject, inject: [signal('STOP')], heal: [signal('CONT')] }
    const text = `the kubelet restarts it, or after ${MAX_RESTARTS} restarts the pod is deleted`
    const followUp = { text, run: () => this.#skipBackOff(pod) }
    return { subject, inject: [signal('KILL')], allowedCodes: [KILLED_EXIT_CODE], heal: [], followUp }
  }

  /** Runs `raftmq ARGS` beside a broker, which suits only a command that reads a little. */
  inBroker(args: readonly string[]): Argv {
    return this.#raftmq(this.#broker.metadata.name, BROKER, args)
  }

  get loadPodText(): string {
    const { namespace } = this.#broker.metadata
    return `The load runs in a temporary pod in the namespace ${namespace}, with the brokers' image and the release's admin password.`
  }

  /** Calls `use` with the command that runs `raftmq ARGS` in a new pod, and deletes the pod afterwards. */
  async withLoadPod(
    args: readonly string[],
    print: (line: string) => void,
    use: (argv: Argv) => Promise<void>,
  ): Promise<void> {
    const clock = this.#clock
    const kubectl = this.#kubectl
    const pod = `raftmq-load-${clock.nowMs().toString(36)}`
    const remove: Argv = [...kubectl, 'delete', 'pod', pod, '--ignore-not-found', '--wait=false']
    const disarm = runOnExit(remove)
    try {
      print(`starting pod ${pod}`)
      await runProgram(clock, [...kubectl, 'create', '-f', '-'], { input: JSON.stringify(this.#loadPod(pod)) })
      await runProgram(clock, [...kubectl, 'wait', '--for=condition=Ready', `pod/${pod}`, '--timeout=170s'])
      await use(this.#raftmq(pod, LOAD, args))
    } finally {
      await runProgram(clock, remove).catch((error: unknown) => print(`warning: ${errorMessage(error)}`))
      disarm()
    }
  }

  #raftmq(pod: string, container: string, args: readonly string[]): Argv {
    return [...this.#kubectl, 'exec', '-i', pod, '-c', container, '--', 'sh', '-c', AS_ADMIN, 'sh', ...args]
  }

  #pods(): Promise<readonly Pod[]> {
    return brokerPods(this.#clock, this.#kubectl, this.#name)
  }

  /** The kubelet's growing delay would count against the group's recovery. A new pod starts without it. */
  async #skipBackOff(name: string): Promise<void> {
    const pod = (await this.#pods()).find(({ metadata }) => metadata.name === name)
    const status = pod === undefined ? undefined : statusOf(pod)
    if (status === undefined || status.state.running !== undefined || status.restartCount < MAX_RESTARTS) return
    await runProgram(this.#clock, [...this.#kubectl, 'delete', 'pod', name])
  }

  #loadPod(name: string): object {
    const { containers, volumes, securityContext, imagePullSecrets, nodeSelector, tolerations } = this.#broker.spec
    const broker = containers.find((container) => container.name === BROKER)
    const env = broker?.env?.filter((variable) => /^(?:NAMESRV_ADDR|ADMIN_PASSWORD|RAFTMQ_TLS\w*)$/.test(variable.name))
    const tls = volumes?.find((volume) => volume.name === 'tls')?.secret
    const needsKey = env?.some((variable) => variable.name === 'RAFTMQ_TLS_KEY') === true
    const secret = tls && {
      secretName: tls.secretName,
      ...(!needsKey && { items: [{ key: 'ca.crt', path: 'ca.crt' }] }),
    }
    return {
      apiVersion: 'v1',
      kind: 'Pod',
      // The release's NetworkPolicy admits pods with its labels.
      metadata: { name, labels: { ...releaseLabels(this.#name), 'app.kubernetes.io/component': 'raftmq-load' } },
      spec: {
        securityContext,
        imagePullSecrets,
        nodeSelector,
        tolerations,
        restartPolicy: 'Never',
        terminationGracePeriodSeconds: 1,
        automountServiceAccountToken: false,
        enableServiceLinks: false,
        containers: [
          {
            name: LOAD,
            image: broker?.image,
            imagePullPolicy: broker?.imagePullPolicy,
            securityContext: broker?.securityContext,
            command: ['sleep', String(LOAD_POD_SECONDS)],
            env,
            resources: { requests: { cpu: '100m', memory: '256Mi' }, limits: { memory: '2Gi' } },
            volumeMounts: [
              { name: 'tmp', mountPath: '/tmp' },
              ...(secret === undefined ? [] : [{ name: 'tls', mountPath: '/etc/raftmq/tls', readOnly: true }]),
            ],
          },
        ],
        volumes: [{ name: 'tmp', emptyDir: {} }, ...(secret === undefined ? [] : [{ name: 'tls', secret }])],
      },
    }
  }
}

const releaseLabels = (release: string) => ({
  'app.kubernetes.io/name': 'raftmq',
  'app.kubernetes.io/instance': release,
})

async function brokerPods(clock: Clock, kubectl: Argv, release: string): Promise<readonly Pod[]> {
  const selector = Object.entries(releaseLabels(release)).map((label) => label.join('='))
  const argv: Argv = [...kubectl, 'get', 'pods', '-l', selector.join(','), '-o', 'json']
  const { items } = await queryProgram(clock, argv, shape({ items: arrayOf(Pod) }))
  return items.filter(({ spec }) => spec.containers.some(({ name }) => name === BROKER))
}

const statusOf = ({ status }: Pod) => status.containerStatuses?.find(({ name }) => name === BROKER)
