/** The nodes of a broker group and the actions on it, shared by the cluster page and the chaos panel. */
import { Badge, NativeSelect, Progress } from '@mantine/core'
import { Crown, Server, ServerOff, SlidersHorizontal } from 'lucide-react'
import { useState } from 'react'
import { call, type Broker, type ClusterNode, type Mode } from '../api.ts'
import { bytes, count, duration, flushLabel, NONE, percent, replicationLabel } from '../format.ts'
import { t } from '../i18n/index.ts'
import { serverText } from '../i18n/server-text.ts'
import { useUrlState } from '../url-state.ts'
import { Action, Edit, SMALL } from './action.tsx'
import { Warning } from './states.tsx'

type Health = Pick<Broker, 'health'> & Partial<Pick<Broker, 'unreachableLeader'>>

/** A group whose leader is hidden from the console may well serve its clients. */
export const healthLabel = ({ health, unreachableLeader = null }: Health): string =>
  unreachableLeader === null
    ? { healthy: t('Healthy'), degraded: t('Degraded'), unavailable: t('Unavailable') }[health]
    : t('Leader unreachable')

export function HealthBadge(broker: Health) {
  return (
    <Badge color={{ healthy: 'teal', degraded: 'yellow', unavailable: 'red' }[broker.health]}>
      {healthLabel(broker)}
    </Badge>
  )
}

export function RoleBadge({ name }: { readonly name: string }) {
  const roles: Record<string, readonly [string, string]> = {
    leader: [t('Leader'), 'indigo'],
    'deposed leader': [t('Deposed leader'), 'yellow'],
    follower: [t('Follower'), 'gray'],
    candidate: [t('Candidate'), 'yellow'],
    preCandidate: [t('Candidate'), 'yellow'],
    learner: [t('Learner'), 'cyan'],
    voter: [t('Voter'), 'gray'],
    leaving: [t('Leaving'), 'orange'],
    master: [t('Master'), 'indigo'],
    slave: [t('Slave'), 'gray'],
    slow: [t('Slow'), 'yellow'],
    down: [t('Down'), 'red'],
  }
  const [label, color] = roles[name] ?? [name, 'gray']
  return <Badge color={color}>{label}</Badge>
}

/** The broker group named in the URL, or the first one. */
export function useSelectedBroker(brokers: readonly Broker[] = []): Broker | undefined {
  const name = useUrlState().get('broker')
  return brokers.find(({ broker }) => broker === name) ?? brokers[0]
}

export function BrokerSelect({ brokers = [] }: { readonly brokers: readonly Broker[] | undefined }) {
  const url = useUrlState()
  const selected = useSelectedBroker(brokers)
  if (brokers.length < 2) return null
  return (
    <NativeSelect
      aria-label={t('Broker group')}
      value={selected?.broker}
      data={brokers.map((one) => ({ value: one.broker, label: `${one.broker} · ${healthLabel(one)}` }))}
      onChange={(event) => url.set({ broker: event.currentTarget.value })}
    />
  )
}

export function NodeCards({ broker, brief = false }: { readonly broker: Broker; readonly brief?: boolean }) {
  return (
    <div className="nodes">
      {broker.nodes.map((node) => (
        <NodeCard key={node.id ?? node.address} node={node} brief={brief} />
      ))}
    </div>
  )
}

function NodeCard({ node, brief }: { readonly node: ClusterNode; readonly brief: boolean }) {
  const role = node.up ? (node.silentMs === null ? node.role : 'slow') : 'down'
  const silentMs = node.silentMs ?? node.lastContactMs
  const isLeader = role === 'leader' || role === 'master'
  const Icon = isLeader ? Crown : node.up ? Server : ServerOff
  const name = node.id ?? node.address ?? NONE
  const conditions = {
    diskFull: t('Disk full'),
    initialSync: t('Copying the log'),
    untrustedLog: t('Untrusted log'),
    corruptRanges: t('Corrupt data'),
  }
  const disk = node.diskUsedRatio
  return (
    <article
      className="node"
      aria-label={name}
      data-state={isLeader ? 'leader' : role === 'slow' || role === 'down' ? role : 'up'}
    >
      <header>
        <span className="node-icon">
          <Icon size={17} />
        </span>
        <div className="ellipsis">
          <strong>{name}</strong>
          <small>{[node.address, brief ? null : node.version].filter(Boolean).join(' · ')}</small>
        </div>
        <RoleBadge name={role} />
      </header>
      {node.up && node.silentMs === null ? (
        <dl>
          <div>
            <dt>{t('Term')}</dt>
            <dd>{count(node.term)}</dd>
          </div>
          <div>
            <dt>{t('Commit index')}</dt>
            <dd>{count(node.commitIndex)}</dd>
          </div>
          <div>
            <dt>{t('Replication lag')}</dt>
            <dd>{isLeader ? NONE : bytes(node.lagBytes)}</dd>
          </div>
        </dl>
      ) : (
        <p>
          {silentMs === null ? t('Not responding') : t('Not responding for {time}', { time: duration(silentMs) })}
          {!brief && <small>{node.error && serverText(node.error)}</small>}
        </p>
      )}
      {!brief && node.up && disk !== null && (
        <div className="node-disk">
          <span>{t('Disk {used}', { used: percent(disk) })}</span>
          <Progress
            size="xs"
            flex={1}
            value={disk * 100}
            color={disk > 0.85 ? 'red' : 'gray.5'}
            aria-label={t('Disk usage')}
          />
          <span>{t('Log {size}', { size: bytes(node.bytesOnDisk) })}</span>
        </div>
      )}
      {node.conditions.map((condition) => (
        <Badge key={condition} color="orange">
          {conditions[condition]}
        </Badge>
      ))}
    </article>
  )
}

export function TransferLeader({ broker }: { readonly broker: Broker }) {
  const followers = broker.nodes.flatMap(({ id, role, up }) => (up && role === 'follower' && id !== null ? [id] : []))
  return (
    <Action
      label={t('Transfer leadership')}
      title={t('Transfer leadership of {broker}', { broker: broker.broker })}
      icon={Crown}
      button={{ ...SMALL, disabled: followers.length === 0 }}
      message={t('Sends pause briefly while the new leader takes over. No message is lost.')}
      submit={t('Transfer')}
      run={async (fields) => {
        const to = fields.text('to')
        await call('transferLeader', { broker: broker.broker, to })
        return t('Leadership was transferred to {node}', { node: to })
      }}
    >
      <NativeSelect name="to" label={t('New leader')} data={followers} data-autofocus />
    </Action>
  )
}

const MODES = ['sync', 'async'] as const

export function SwitchMode({ broker: { broker, mode } }: { readonly broker: Broker }) {
  return (
    <Edit
      label={t('Switch mode')}
      title={t('Durability mode of {broker}', { broker })}
      icon={SlidersHorizontal}
      button={{ ...SMALL, disabled: mode === null }}
      submit={t('Switch mode')}
      read={(fields) => ({ flush: fields.oneOf('flush', MODES), replication: fields.oneOf('replication', MODES) })}
      save={async (changes) => {
        await call('setMode', { broker, ...changes })
        const { flush, replication } = changes
        const labels = [flush && flushLabel(flush), replication && replicationLabel(replication)]
        return t('Mode changed to {mode}', { mode: labels.filter(Boolean).join(', ') })
      }}
    >
      {mode && <ModeFields current={mode} />}
    </Edit>
  )
}

function ModeFields({ current }: { readonly current: Mode }) {
  const [flush, setFlush] = useState<string>(current.flush)
  const [replication, setReplication] = useState<string>(current.replication)
  return (
    <>
      <NativeSelect
        data-autofocus
        name="flush"
        label={t('Flush')}
        description={t('Sync acknowledges a send only after fsync.')}
        data={MODES.map((value) => ({ value, label: flushLabel(value) }))}
        value={flush}
        onChange={(event) => setFlush(event.currentTarget.value)}
      />
      <NativeSelect
        name="replication"
        label={t('Replication')}
        description={t('Sync acknowledges a send only after a majority of the nodes has it.')}
        data={MODES.map((value) => ({ value, label: replicationLabel(value) }))}
        value={replication}
        onChange={(event) => setReplication(event.currentTarget.value)}
      />
      {replication === 'async' && <Warning>{t('Acknowledged messages can be lost if the leader fails.')}</Warning>}
      {flush === 'async' && (
        <Warning>{t('Acknowledged messages can be lost if a majority of the nodes loses power.')}</Warning>
      )}
    </>
  )
}

export function ModeBadges({ mode }: Pick<Broker, 'mode'>) {
  if (mode === null) return null
  return (
    <>
      <Badge color={mode.flush === 'sync' ? 'gray' : 'orange'}>{flushLabel(mode.flush)}</Badge>
      <Badge color={mode.replication === 'sync' ? 'gray' : 'orange'}>{replicationLabel(mode.replication)}</Badge>
    </>
  )
}
