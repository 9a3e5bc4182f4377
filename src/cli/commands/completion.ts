import tab from '@bomb.sh/tab/commander'
import type { Command } from 'commander'

/** Adds `completion`, and the hidden `complete` that its scripts call. It must be registered last, because it reads the other commands. */
export function register(program: Command): void {
  shorten(program)
  tab(program, { completionCommandName: 'completion' })
  program.commands
    .find((command) => command.name() === 'completion')
    ?.description('Print a script that completes commands and options in a shell.')
    .addHelpText(
      'after',
      '\nAdd this line to ~/.bashrc, or the same with zsh to ~/.zshrc:\n  source <(raftmq completion bash)',
    )
}

/** A shell shows one line for each suggestion. */
function shorten(parent: Command): void {
  for (const command of parent.commands) {
    command.description(command.summary() || (command.description().split('\n')[0] ?? ''))
    shorten(command)
  }
}
