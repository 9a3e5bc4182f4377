/** The building blocks of a page. */
import { ActionIcon, Group } from '@mantine/core'
import { useClipboard, useDocumentTitle } from '@mantine/hooks'
import { Check, ChevronRight, Copy } from 'lucide-react'
import { Fragment, type ReactNode } from 'react'
import { Link, Navigate, useParams } from 'react-router'
import { t } from '../i18n/index.ts'

interface PageProps {
  readonly title: string
  readonly parent?: { readonly label: string; readonly to: string }
  readonly description?: string
  readonly badge?: ReactNode
  readonly actions?: ReactNode
  readonly children: ReactNode
}

export function Page({ title, parent, description, badge, actions, children }: PageProps) {
  useDocumentTitle(`${title} · RaftMQ`)
  return (
    <div className="page">
      <header className="page-header">
        <div>
          <div className="page-title">
            {parent && (
              <>
                <Link to={parent.to}>{parent.label}</Link>
                <ChevronRight size={18} />
              </>
            )}
            <h1>{title}</h1>
            {badge}
          </div>
          {description && <p>{description}</p>}
        </div>
        <Group gap="xs">{actions}</Group>
      </header>
      {children}
    </div>
  )
}

interface Tab {
  /** The last segment of the tab's URL. It is empty for the first tab. */
  readonly path: string
  readonly label: string
  readonly badge?: ReactNode
  readonly content: ReactNode
}

/** Tabs that are links, selected by the route's `tab` parameter. */
export function TabRoutes({ base, search = '', tabs }: { base: string; search?: string; tabs: readonly Tab[] }) {
  const { tab = '' } = useParams()
  const current = tabs.find(({ path }) => path === tab)
  if (current === undefined) return <Navigate to={base} replace />
  return (
    <>
      {tabs.length > 1 && (
        <nav className="tabs" aria-label={t('Sections')}>
          {tabs.map(({ path, label, badge }) => (
            <Link key={path} to={(path ? `${base}/${path}` : base) + search} aria-current={path === tab && 'page'}>
              {label}
              {badge}
            </Link>
          ))}
        </nav>
      )}
      <Fragment key={`${base}/${tab}`}>{current.content}</Fragment>
    </>
  )
}

interface PanelProps {
  readonly title?: string
  readonly badge?: ReactNode
  readonly toolbar?: ReactNode
  readonly actions?: ReactNode
  readonly children: ReactNode
}

export function Panel({ title, badge, toolbar, actions, children }: PanelProps) {
  return (
    <section className="panel" aria-label={title}>
      {(title ?? toolbar ?? actions) && (
        <div className="panel-header">
          <Group gap="sm" flex={1}>
            {title && <h2>{title}</h2>}
            {badge}
            {toolbar}
          </Group>
          {actions && <Group gap="xs">{actions}</Group>}
        </div>
      )}
      {children}
    </section>
  )
}

interface StatProps {
  readonly label: string
  readonly value: string
  readonly note?: string | undefined
  readonly tone?: 'good' | 'warning' | 'bad' | undefined
}

export function Stat({ label, value, note, tone }: StatProps) {
  return (
    <div className="stat" role="group" aria-label={label}>
      <span>{label}</span>
      <div>
        <strong data-tone={tone}>{value}</strong>
        {note && <small>{note}</small>}
      </div>
    </div>
  )
}

export function Facts({ items }: { readonly items: readonly (readonly [string, ReactNode])[] }) {
  return (
    <dl className="facts">
      {items.map(([name, value]) => (
        <Fragment key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </Fragment>
      ))}
    </dl>
  )
}

export function CopyIcon({ text, label = t('Copy') }: { readonly text: string; readonly label?: string }) {
  const { copy, copied } = useClipboard()
  // Browsers offer the clipboard only over HTTPS and on loopback.
  if (!isSecureContext) return null
  return (
    <ActionIcon variant="subtle" color="gray" size="sm" aria-label={label} title={label} onClick={() => copy(text)}>
      {copied ? <Check size={14} /> : <Copy size={14} />}
    </ActionIcon>
  )
}
