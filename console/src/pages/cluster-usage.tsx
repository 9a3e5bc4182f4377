import { Group, Progress } from '@mantine/core'
import { useApi } from '../api.ts'
import { Panel } from '../components/page.tsx'
import { Loaded } from '../components/states.tsx'
import { DataTable } from '../components/table.tsx'
import { bytes, count, NONE, percent, visible } from '../format.ts'
import { t } from '../i18n/index.ts'

interface Amount {
  readonly bytes: number
  readonly maxBytes: number
}

/** A cache is meant to fill up, so it never gets a warning color. */
function Fill({
  amount,
  isCache,
  label,
}: {
  readonly amount: Amount
  readonly isCache: boolean
  readonly label: string
}) {
  const ratio = amount.bytes / Math.max(1, amount.maxBytes)
  const color = isCache || ratio < 0.8 ? 'gray.5' : ratio < 0.95 ? 'orange' : 'red'
  return (
    <Group gap="xs" wrap="nowrap">
      <Progress size="sm" w={80} value={Math.min(100, ratio * 100)} color={color} aria-label={label} />
      <span>
        {percent(ratio)} · {bytes(amount.bytes)} / {bytes(amount.maxBytes)}
      </span>
    </Group>
  )
}

export function Usage({ broker }: { readonly broker: string }) {
  const query = useApi('getUsage', { broker }, { pollMs: 5_000 })
  return (
    <Panel>
      <Loaded query={query}>
        {({ items }) => (
          <DataTable
            rows={items.toSorted((a, b) => b.bytes - a.bytes)}
            rowKey={({ name }) => name}
            columns={[
              { header: t('Budget'), kind: 'nowrap', cell: ({ name }) => <b>{name}</b> },
              {
                header: t('Memory'),
                kind: 'nowrap',
                cell: (budget) => <Fill amount={budget} isCache={budget.isCache} label={budget.name} />,
              },
              { header: t('Rows'), kind: 'number', cell: ({ rows }) => count(rows) },
              { header: t('Refusals'), kind: 'number', cell: ({ refusals }) => count(refusals) },
              {
                header: t('Largest owners and their limits'),
                kind: 'fill',
                cell: ({ name, owners, isCache }) =>
                  owners.length === 0
                    ? NONE
                    : owners.map((usage) => (
                        <Group key={usage.owner} gap="xs" wrap="nowrap">
                          <Fill amount={usage} isCache={isCache} label={`${name} ${usage.owner}`} />
                          <code>{usage.owner === '' ? t('(broker)') : visible(usage.owner)}</code>
                        </Group>
                      )),
              },
            ]}
          />
        )}
      </Loaded>
    </Panel>
  )
}
