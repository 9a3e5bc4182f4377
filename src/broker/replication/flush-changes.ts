/**
 * Commands that a leader commits under a flush rule of their own, whatever the mode: it asks for durability from them on when
 * it proposes them, and goes back to the mode's rule when it has applied them (`ModeSwitch`).
 */
import type { Command } from '../common/ports.ts'
import { isEarlyWord } from '../metadata/losses.ts'
import { isModeCommand } from '../metadata/group-mode.ts'

/** Whether `command` begins or ends such a rule. One at a time: the first to be applied would end what another began. */
export function changesFlush(command: Command | undefined): boolean {
  return isModeCommand(command) || isEarlyWord(command)
}

/**
 * Whether `command` counts only once everything up to it is on the media of a quorum: a change to sync flush; a leader's word
 * that it acknowledges early, which is all that the next one knows of it; and a node's word on what it set aside, for the
 * node forgets then that it has something to tell.
 */
export function asksForFlush(command: Command): boolean {
  return isEarlyWord(command) || (isModeCommand(command) && command.args[0] === 'sync')
}
