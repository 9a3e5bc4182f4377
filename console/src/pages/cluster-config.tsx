import { TextInput } from '@mantine/core'
import { Pencil, SearchX } from 'lucide-react'
import { call, useApi, type ConfigEntry } from '../api.ts'
import { Action } from '../components/action.tsx'
import { Panel } from '../components/page.tsx'
import { Empty, Loaded } from '../components/states.tsx'
import { DataTable, SearchBox, UrlSwitch } from '../components/table.tsx'
import { NONE } from '../format.ts'
import { t } from '../i18n/index.ts'
import { useUrlState } from '../url-state.ts'

export function Configuration({ broker }: { readonly broker: string }) {
  const query = useApi('getConfig', { broker }, { pollMs: 10_000 })
  const url = useUrlState()
  const matches = ({ key, editable }: ConfigEntry): boolean =>
    key.toLowerCase().includes(url.get('q').trim().toLowerCase()) && (editable || url.get('editable') !== '1')
  return (
    <Panel
      toolbar={<SearchBox label={t('Search settings')} />}
      actions={<UrlSwitch name="editable" label={t('Only settings that change without a restart')} />}
    >
      <Loaded query={query}>
        {({ items }) => (
          <DataTable
            rows={items.filter(matches)}
            rowKey={({ key }) => key}
            pageSize={50}
            empty={<Empty icon={SearchX} title={t('No matches')} />}
            columns={[
              {
                header: t('Setting'),
                cell: ({ key, doc }) => (
                  <>
                    <b>{key}</b>
                    <small lang="en">{doc?.replaceAll('`', '')}</small>
                  </>
                ),
              },
              { header: t('Value'), cell: ({ value }) => <code className="setting">{value || NONE}</code> },
              {
                header: t('Actions'),
                kind: 'actions',
                cell: (entry) => entry.editable && <EditSetting broker={broker} entry={entry} />,
              },
            ]}
          />
        )}
      </Loaded>
    </Panel>
  )
}

function EditSetting({ broker, entry: { key, value, doc } }: { readonly broker: string; readonly entry: ConfigEntry }) {
  return (
    <Action
      iconOnly
      label={t('Edit')}
      title={t('Edit {name}', { name: key })}
      icon={Pencil}
      message={t('The change applies to every node of {broker} at once.', { broker })}
      submit={t('Save')}
      run={async (fields) => {
        await call('updateConfig', { broker, settings: { [key]: fields.text('value') } })
        return t('Saved {name}', { name: key })
      }}
    >
      <TextInput
        name="value"
        label={t('Value')}
        description={doc?.replaceAll('`', '')}
        defaultValue={value}
        data-autofocus
      />
    </Action>
  )
}
