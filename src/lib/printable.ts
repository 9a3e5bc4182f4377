/** Escapes the characters that a terminal would interpret, in text that a client may have chosen. */

const escaped = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`

/** For a value that must stay on one line. The escapes are those of JSON, so JSON text keeps its meaning. */
export const escapeControls = (text: string): string => text.replace(/[\p{Cc}\p{Bidi_Control}]/gu, escaped)

/** Like `escapeControls`, but keeps line breaks and tabs. */
export const escapeLines = (text: string): string => text.replace(/(?![\n\t]|\r\n)[\p{Cc}\p{Bidi_Control}]/gu, escaped)
