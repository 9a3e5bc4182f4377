import { Drawer, Group, Stack, Text } from '@mantine/core'
import { Link } from 'react-router'
import { useApi, type Message, type TraceEvent } from '../api.ts'
import { count, duration, NONE, preciseTime, visible } from '../format.ts'
import { t } from '../i18n/index.ts'
import { parsePosition, topicPath, useUrlState } from '../url-state.ts'
import { MessageBody } from './message-body.tsx'
import { MessageStatusSection } from './message-status.tsx'
import { CopyIcon, Facts } from './page.tsx'
import { Loaded } from './states.tsx'

/** Shows the message that the URL's `message` parameter names. */
export function MessageDrawer() {
  const url = useUrlState()
  const position = parsePosition(url.get('message'))
  return (
    <Drawer
      opened={position !== undefined}
      onClose={() => url.set({ message: undefined })}
      position="right"
      size={720}
      padding="lg"
      title={t('Message')}
      closeButtonProps={{ 'aria-label': t('Close') }}
    >
      {position && <MessageDetails key={url.get('message')} position={position} />}
    </Drawer>
  )
}

function MessageDetails({ position }: { readonly position: NonNullable<ReturnType<typeof parsePosition>> }) {
  const query = useApi('getMessage', position, { pollMs: false })
  return (
    <Loaded query={query}>
      {(message) => (
        <Stack gap="lg">
          <Facts
            items={[
              [t('Message ID'), <Identifier key="id" text={message.messageId} />],
              [t('Offset message ID'), <Identifier key="offset" text={message.offsetMessageId} />],
              [
                t('Topic'),
                <Link key="topic" to={topicPath(message.topic)}>
                  {visible(message.topic)}
                </Link>,
              ],
              [t('Position'), t('{broker}, queue {queueId}, offset {queueOffset}', position)],
              [t('Tag'), visible(message.tag ?? NONE)],
              [t('Keys'), visible(message.keys.join(' ') || NONE)],
              ...(message.priority === null ? [] : [[t('Priority'), String(message.priority)] as const]),
              [t('Created'), preciseTime(message.bornAtMs)],
              [t('Stored'), preciseTime(message.storedAtMs)],
              [t('Retries'), count(message.reconsumeTimes)],
            ]}
          />
          <MessageStatusSection message={message} />
          <MessageBody message={message} />
          <Properties title={t('Properties')} values={message.properties} />
          <MessageTrace message={message} />
          <Properties title={t('System properties')} values={message.systemProperties} />
        </Stack>
      )}
    </Loaded>
  )
}

function Identifier({ text }: { readonly text: string }) {
  return (
    <Group gap={4} wrap="nowrap">
      <code>{visible(text)}</code>
      <CopyIcon text={text} />
    </Group>
  )
}

function Properties({ title, values }: { readonly title: string; readonly values: Record<string, string> }) {
  const items = Object.entries(values).map(([name, value]) => [visible(name), visible(value)] as const)
  if (items.length === 0) return null
  return (
    <section aria-label={title}>
      <h3>{title}</h3>
      <Facts items={items} />
    </section>
  )
}

const traceLabel = (type: TraceEvent['type']): string =>
  ({
    sent: t('Sent'),
    'consume started': t('Consumption started'),
    'consume finished': t('Consumption finished'),
    committed: t('Committed'),
    'rolled back': t('Rolled back'),
    recalled: t('Recalled'),
  })[type]

function MessageTrace({ message }: { readonly message: Message }) {
  const query = useApi('getTrace', { topic: message.topic, id: message.messageId }, { pollMs: 5_000 })
  return (
    <section aria-label={t('Trace')}>
      <h3>{t('Trace')}</h3>
      <Loaded query={query}>
        {({ events }) => (
          <Stack gap="sm">
            {events.length === 0 ? (
              <Text size="sm" c="dimmed">
                {t('No trace events. Clients report them only if tracing is enabled.')}
              </Text>
            ) : (
              <ol className="timeline">
                {events.map(({ type, atMs, group, isSuccess, costMs }, index) => (
                  <li key={index} data-tone={isSuccess === false ? 'bad' : 'good'}>
                    <span>
                      {traceLabel(type)} · {visible(group)}
                      {isSuccess === false && ` · ${t('Failed')}`}
                      {costMs !== null && ` · ${duration(costMs)}`}
                    </span>
                    <time>{preciseTime(atMs)}</time>
                  </li>
                ))}
              </ol>
            )}
          </Stack>
        )}
      </Loaded>
    </section>
  )
}
