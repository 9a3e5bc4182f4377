/** Validates the files with their own tools. */
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:https'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { brokerOptionTable } from '../../src/broker/foundation/config/options-table.ts'
import { environmentSettings } from '../../src/process/environment-settings.ts'
import { capacityOf, proposedGroups } from '../../src/tools/init/capacity.ts'
import { freePorts } from '../../testkit/ports.ts'
import { commandsOf } from '../docs/pages.ts'
import { renderInCluster } from './empty-cluster.ts'
import { certificatePath, pem } from '../support/certificates.ts'
import { opened } from '../support/open.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { has, repository, run } from './tools.ts'

const CHART = 'deploy/helm/raftmq'
const EXISTING = '--set-string=auth.existingSecret=1e3,tls.existingSecret=null'

test.skipIf(!has('systemd-analyze'))('systemd accepts the units', async () => {
  const units = readdirSync('deploy/systemd').map((name) => `deploy/systemd/${name}`)
  // It only warns about an unknown key, and also reports on units of this machine.
  const text = await run('sh', ['-c', `systemd-analyze verify ${units.join(' ')} 2>&1 || true`])
  expect(text.split('\n').filter((line) => line.includes('raftmq'))).toEqual([])
})

test.skipIf(!has('systemd-analyze', 'ansible'))("the role's units keep the text of its directories", async () => {
  const directory = String.raw`/srv/my "mq" 100%i [1] it's\中$`
  const unit = join(temporaryDirectory(), 'raftmq-namesrv.service')
  const variables = {
    unit: { name: 'raftmq-namesrv', key: 'namesrv' },
    raftmq_root: repository,
    raftmq_config_dir: directory,
    raftmq_data_dir: `${directory}/data`,
    raftmq_release: '/opt/raftmq',
    raftmq_node: process.execPath,
    raftmq_backslash: '\\',
  }
  const template = `src=deploy/ansible/roles/raftmq/templates/unit.service.j2 dest=${unit}`
  await run('ansible', ['localhost', '-m', 'template', '-a', template, '-e', JSON.stringify(variables)])
  // At this level, it prints the settings as it has read them.
  const read = await run('systemd-analyze', ['verify', unit], { SYSTEMD_LOG_LEVEL: 'debug' })
  expect(read).toContain(`ReadWritePaths: ${directory} ${directory}/data\n`)
  expect(read).toContain(`EnvironmentFile: -${directory.replaceAll(/[[\\]/g, '\\$&')}/namesrv.env\n`)
  // An argument is printed in a shell's quotes, and before `$$` becomes `$`.
  expect(read).toContain(`-c "${`${directory}$`.replaceAll(/["\\$]/g, '\\$&')}/namesrv.properties"\n`)
})

test.skipIf(!has('helm'))('the chart passes lint and rejects unsafe values', async () => {
  await run('helm', ['lint', '--strict', CHART])
  await run('helm', [
    'lint',
    '--strict',
    CHART,
    '--set=tls.enabled=false,podMonitor.enabled=true,podMonitor.labels.a=b',
  ])
  await expect(run('helm', ['template', CHART, '--set=broker.replicas=2'])).rejects.toThrow('replicas')
  await expect(run('helm', ['template', CHART, '--set=tls.enable=true'])).rejects.toThrow('enable')
  await expect(run('helm', ['template', CHART, EXISTING, '--set=auth.enabled=false'])).rejects.toThrow(
    'console needs auth',
  )
})

async function rendered(values: string) {
  const documents = parseAllDocuments(await run('helm', ['template', CHART, EXISTING, `--set-json=${values}`]))
  const resources = documents.map((document) => document.toJS())
  const rules: { from?: unknown[]; ports?: { port: number }[] }[] = resources.flatMap(({ kind, spec }) =>
    kind === 'NetworkPolicy' ? spec.ingress : [],
  )
  return {
    resources,
    containers: resources.flatMap(({ kind, spec }) => (kind === 'Job' ? [] : (spec?.template?.spec.containers ?? []))),
    /** The sources that may reach a port, other than the release itself. */
    sourcesOf: (port: number) =>
      rules.filter(({ ports }) => ports?.some((rule) => rule.port === port)).flatMap(({ from }) => from ?? 'all'),
  }
}

test.skipIf(!has('helm'))('the chart generates no Secret that it could not read again', async () => {
  for (const values of ['auth.existingSecret=a', 'tls.existingSecret=a', 'tls.enabled=false']) {
    await expect(run('helm', ['template', CHART, `--set=${values}`])).rejects.toThrow('would replace the Secrets')
  }
})

/** As the kubelet expands the value of a variable. */
const expanded = (value: string, variables: Record<string, string>): string =>
  value.replaceAll(/\$\$|\$\(([^)]*)\)/g, (text, name?: string) =>
    name === undefined ? '$' : (variables[name] ?? text),
  )

test.skipIf(!has('helm'))('passwords, settings and names in the chart stay text', async () => {
  const text = String.raw`a$$b$c$(NONE)\9"'{{ x }}: #`
  const config = JSON.stringify({
    'tls.server.keyPassword': text,
    brokerIP2: '$(POD_NAME)',
    maxMessageSize: 10_000_000,
  })
  const { containers } = await rendered(`broker.config=${config},image.tag=20270105`)
  const { env, image } = containers.find(({ name }) => name === 'broker')
  expect(image).toBe('raftmq:20270105')
  const variables: { name: string; value?: string; valueFrom?: object }[] = env
  expect(variables.find(({ name }) => name === 'ADMIN_PASSWORD')).toMatchObject({
    valueFrom: { secretKeyRef: { name: '1e3' } },
  })
  for (const password of [String.raw`Xk3\9aQ-long`, 'a"b', text, '$(POD_NAME)', '{"a":1}', '密码:1']) {
    const known = { ADMIN_PASSWORD: password, POD_NAME: 'pod', NODE_NAME: 'machine' }
    const environment = Object.fromEntries(variables.map(({ name, value = '' }) => [name, expanded(value, known)]))
    const entries = environmentSettings('BROKER', Object.keys(brokerOptionTable), environment)
    const settings = Object.fromEntries(entries.map(({ key, value }) => [key, value]))
    expect(settings).toMatchObject({ 'tls.server.keyPassword': text, brokerIP2: 'pod', maxMessageSize: '10000000' })
    expect(settings['raftHostId']).toBe('machine')
    const user = brokerOptionTable.initAuthenticationUser.fromText(settings['initAuthenticationUser'] ?? '')
    expect(user).toEqual({ username: 'admin', password })
  }
})

test.skipIf(!has('helm'))('the metrics of the chart need a token, which its PodMonitor sends', async () => {
  const token = { name: '1e3', key: 'metrics-token' }
  const { containers, resources } = await rendered('podMonitor.enabled=true')
  for (const { name, env } of containers.filter((container) => container.name !== 'console')) {
    expect(env).toContainEqual({ name: 'METRICS_TOKEN', valueFrom: { secretKeyRef: token } })
    const option = `RAFTMQ_${name.toUpperCase()}_METRICS_PROM_EXPORTER_TOKEN`
    expect(env).toContainEqual({ name: option, value: '$(METRICS_TOKEN)' })
  }
  const { spec } = resources.find(({ kind }) => kind === 'PodMonitor')
  expect(spec.podMetricsEndpoints).toEqual([{ port: 'metrics', authorization: { credentials: token } }])
  expect(await renderInCluster(CHART)).toMatch(/metrics-token: \S{40}/)
  expect(JSON.stringify((await rendered('podMonitor.enabled=true,metrics.public=true')).resources)).not.toContain(
    'metrics-token',
  )
})

test.skipIf(!has('helm'))("the chart's hook refuses a rollback that would stop a broker group", async () => {
  const { resources } = await rendered('groups=[{"name":"broker-a"},{"name":"broker-b"}]')
  const job = resources.find(({ kind }) => kind === 'Job')
  expect(job.metadata.annotations['helm.sh/hook']).toBe('pre-rollback')
  const [{ command, env }] = job.spec.template.spec.containers
  let installed = ['namesrv', 'broker-a', 'broker-b']
  const api = createServer({ cert: pem('node.pem'), key: pem('node.key') }, ({ url = '', headers }, response) => {
    const kept = /notin \((.*)\)/.exec(new URL(url, 'https://api').searchParams.get('labelSelector') ?? '')?.[1]
    const names = installed.filter((name) => kept?.split(',').includes(name) !== true)
    const items = names.map((name) => ({ metadata: { labels: { 'app.kubernetes.io/component': name } } }))
    response.writeHead(headers.authorization === 'Bearer token' ? 200 : 403).end(JSON.stringify({ items }))
  })
  const port = await freePorts(1)
  await once(opened(api).listen(port, '127.0.0.1'), 'listening')
  const tokenFile = join(temporaryDirectory(), 'token')
  const check = (token: string): Promise<string> => {
    writeFileSync(tokenFile, token)
    return run(process.execPath, command.slice(1), {
      ...Object.fromEntries(env.map(({ name, value }: Record<string, string>) => [name, value])),
      KUBERNETES_SERVICE_HOST: '127.0.0.1',
      KUBERNETES_SERVICE_PORT: String(port),
      NODE_EXTRA_CA_CERTS: certificatePath('authority.pem'),
      TOKEN_FILE: tokenFile,
    })
  }
  await check('token')
  await expect(check('expired')).rejects.toThrow('cannot list the broker groups')
  installed = [...installed, 'broker-c']
  await expect(check('token')).rejects.toThrow('this revision lacks broker-c,')
})

test.skipIf(!has('helm'))('the chart defaults to TLS, memory limits and a NetworkPolicy', async () => {
  const { containers, sourcesOf } = await rendered(
    'mqtt.enabled=true,amqp.enabled=true,proxy.mqtt=true,proxy.amqp=true',
  )
  expect(containers).toHaveLength(4)
  for (const { name, args, env, ports, resources } of containers) {
    expect(resources.limits.memory).toMatch(/Gi$/)
    if (name === 'console') expect(args).toContain('--tls-cert')
    else expect(env).toContainEqual({ name: `RAFTMQ_${name.toUpperCase()}_TLS_SERVER_MODE`, value: 'enforcing' })
    for (const port of ports) {
      expect(sourcesOf(port.containerPort)[0]).toEqual(port.name === 'peer' ? undefined : { podSelector: {} })
    }
  }
  const exposed = await rendered('networkPolicy.clients=[],proxy.service.type="LoadBalancer"')
  expect([exposed.sourcesOf(10_911), exposed.sourcesOf(8_081)]).toEqual([[], ['all']])
})

test.skipIf(!has('helm'))(
  'every group has a stable address in the certificate, and joins the first group',
  async () => {
    const groups = '--set=groups[0].name=one,groups[1].name=another'
    const resources = parseAllDocuments(await renderInCluster(CHART, groups)).map((document) => document.toJS())
    const { data } = resources.find(({ metadata }) => metadata.name.endsWith('-tls'))
    const certificate = new X509Certificate(Buffer.from(data['tls.crt'], 'base64'))
    const brokers = resources.filter(({ spec }) => spec?.template?.spec.containers[0].name === 'broker')
    expect(brokers).toHaveLength(2)
    for (const { metadata, spec } of brokers) {
      const variables: { name: string; value: string }[] = spec.template.spec.containers[0].env
      const setting = (key: string): string =>
        variables.find(({ name }) => name === `RAFTMQ_BROKER_${key}`)?.value ?? ''
      expect(setting('METADATA_BROKER_NAME')).toBe('one')
      expect(certificate.checkHost(setting('STABLE_ADDRESS').replace(':10911', ''))).toBeDefined()
      expect(certificate.checkHost(setting('BROKER_IP1').replace('$(POD_NAME)', `${metadata.name}-0`))).toBeDefined()
      expect(metadata.annotations).toEqual({ 'argocd.argoproj.io/sync-options': 'Prune=false' })
      expect(spec.persistentVolumeClaimRetentionPolicy.whenDeleted).toBe('Retain')
    }
    for (const values of ['groups[2].name=one', 'removedGroups={one}']) {
      await expect(run('helm', ['template', CHART, EXISTING, `${groups},${values}`])).rejects.toThrow(
        'one appears twice',
      )
    }
  },
)

test.skipIf(!has('helm')).each([
  [3, 2, 3, 1],
  [3, 8, 3, 1],
  [3, 8, 3, 2],
  [4, 6, 3, 3],
  [5, 16, 3, 7],
  [5, 64, 5, 2],
])(
  'on %i hosts of %i cores, the chart plans as init does: %i replicas, %i groups',
  async (count, cores, replicas, groups) => {
    const hosts = { hosts: count, cores, replicas }
    const names = JSON.stringify(Array.from({ length: groups }, (_, at) => ({ name: `g${at}` })))
    const values = `hosts.count=${count},hosts.cores=${cores},broker.replicas=${replicas},groups=${names}`
    const notes = await run('helm', ['install', 'mq', CHART, '--dry-run=client', EXISTING, `--set-json=${values}`], {
      KUBECONFIG: '/dev/null',
    })
    const threads = /RAFTMQ_BROKER_IO_THREADS\s+value: "(\d+)"/.exec(notes)?.[1]
    expect(threads).toBe(groups * replicas > count ? String(capacityOf(hosts, groups).ioThreads) : undefined)
    const proposed = proposedGroups(hosts)
    expect(notes).toContain(`plan for ${capacityOf(hosts, groups).plannedRate} messages/s`)
    expect(notes).toContain(`\n${proposed} groups would use all cores, for ${capacityOf(hosts, proposed).plannedRate} `)
  },
)

async function composeServices(): Promise<
  [string, { image: string; healthcheck?: { test: string[] }; ulimits?: object }][]
> {
  const flags = ['--file=deploy/compose/compose.yaml', '--profile=monitoring', 'config', '--format=json']
  return Object.entries(JSON.parse(await run('docker-compose', flags, { RAFTMQ_IMAGE: '' })).services)
}

test.skipIf(!has('helm', 'docker-compose'))('the documented build, Compose and the chart name one image', async () => {
  const { version } = JSON.parse(readFileSync('package.json', 'utf8'))
  const texts = [...commandsOf('containers.md', 'Image'), readFileSync('deploy/Dockerfile', 'utf8')]
  const images = [
    ...texts.flatMap((text) => text.match(/(?<=-t |--rm )raftmq\S*/g) ?? []),
    ...(await composeServices()).map(([, { image }]) => image).filter((image) => image.includes('raftmq')),
    ...(await rendered('mqtt.enabled=false')).containers.map(({ image }) => image),
  ]
  expect([...new Set(images)]).toEqual([`raftmq:${version}`])
})

test.skipIf(!has('docker-compose'))(
  'every Compose service has a cheap health check, and asks for no limit',
  async () => {
    for (const [name, { healthcheck, ulimits }] of await composeServices()) {
      if (name !== 'network') expect(['bash', 'wget'], name).toContain(healthcheck?.test[1])
      expect(ulimits, name).toBeUndefined()
    }
  },
)
