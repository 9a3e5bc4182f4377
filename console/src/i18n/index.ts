/** Translations are keyed by their English text, so the compiler rejects a text that has no Chinese version. */
import { useSyncExternalStore } from 'react'
import { zh } from './zh.ts'

export type Language = 'en' | 'zh-CN'
export type Text = keyof typeof zh

const STORAGE_KEY = 'raftmq-language'
const listeners = new Set<() => void>()

function preferredLanguage(): string {
  try {
    return localStorage.getItem(STORAGE_KEY) ?? navigator.language
  } catch {
    return navigator.language
  }
}

let current: Language = preferredLanguage().startsWith('zh') ? 'zh-CN' : 'en'
document.documentElement.lang = current

export const language = (): Language => current

export function setLanguage(next: Language): void {
  current = next
  document.documentElement.lang = next
  for (const listener of listeners) listener()
  try {
    localStorage.setItem(STORAGE_KEY, next)
  } catch {
    // Storage is blocked, so the choice lasts until the page is reloaded.
  }
}

function subscribe(listener: () => void): () => void {
  listeners.add(listener)
  return () => listeners.delete(listener)
}

/** Renders the calling component again when the language changes. */
export const useLanguage = (): Language => useSyncExternalStore(subscribe, language)

/** Translates `text` and fills in its `{placeholders}`. */
export function t(text: Text, values: Readonly<Record<string, string | number>> = {}): string {
  return (current === 'en' ? text : zh[text]).replace(/\{(\w+)\}/g, (_, name: string) => {
    const value = values[name] ?? ''
    return typeof value === 'number' ? value.toLocaleString(current) : value
  })
}
