"""The completion scripts for bash and zsh. They never run the program."""
import re
import shlex
import string

from . import NOTICE
from .usage import Command, Parameter

BASH = string.Template(r"""# shellcheck shell=bash
# $notice

_$program() {
  # The subcommands of each command, or the choices of its arguments.
  local -A operands=(
$operands
  )
  local -A flags=(
$flags
  )
  # The flags that take a value: its choices, / for a path, or nothing.
  local -A values=(
$values
  )
  local command=$program current=$${COMP_WORDS[COMP_CWORD]} flag='' word words
  # Bash makes three words of --flag=value.
  for word in "$${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
    if [[ -n $$flag ]]; then
      [[ $$word == = ]] || flag=''
    elif [[ -n $${values["$$command $$word"]+set} ]]; then
      flag="$$command $$word"
    elif [[ -n $${values["$program $$word"]+set} ]]; then
      flag="$program $$word"
    elif [[ -n $${flags["$$command $$word"]+set} ]]; then
      command+=" $$word"
    fi
  done
  if [[ -n $$flag ]]; then
    words=$${values[$$flag]}
    current=$${current#=}
  elif [[ $$current == -* ]]; then
    words="$${flags[$$command]} $common"
  else
    words=$${operands[$$command]-}
  fi
  COMPREPLY=()
  if [[ $$words == / ]]; then
    compopt -o default
  else
    mapfile -t COMPREPLY < <(compgen -W "$$words" -- "$$current")
  fi
}

complete -F _$program $program
""")


def common_flags(program: Command) -> list[Parameter]:
    """Returns the flags of the program that its subcommands take, too."""
    return [flag for flag in program.flags if flag.value]


def bash_words(parameter: Parameter) -> str:
    return "/" if parameter.is_path else " ".join(parameter.choices)


def bash_array(entries: dict[str, str]) -> str:
    return "\n".join(f"    ['{key}']='{words}'" for key, words in entries.items())


def bash(program: Command) -> str:
    common = common_flags(program)
    operands: dict[str, str] = {}
    flags: dict[str, str] = {}
    values: dict[str, str] = {}
    for command in program.walk():
        words = [each.words[-1] for each in command.subcommands] + [bash_words(each) for each in command.arguments]
        if any(words):
            operands[command.name] = " ".join(filter(None, words))
        flags[command.name] = " ".join(flag.names[-1] for flag in command.flags if flag not in common)
        values |= {f"{command.name} {name}": bash_words(flag)
                   for flag in command.flags if flag.value for name in flag.names}
    return BASH.substitute(notice=NOTICE, program=program.name, operands=bash_array(operands), flags=bash_array(flags),
                           values=bash_array(values), common=" ".join(["--help"] + [each.names[-1] for each in common]))


def zsh_text(text: str) -> str:
    return re.sub(r"([\\\[\]:])", r"\\\1", text)


def zsh_value(message: str, parameter: Parameter) -> str:
    action = "_files" if parameter.is_path else f"({' '.join(parameter.choices)})"
    return f":{zsh_text(message)}:{action}"


def zsh_flags(flags: list[Parameter]) -> list[str]:
    specs = []
    for flag in flags:
        for name in flag.names:
            equals = "=" if flag.value and name.startswith("--") else ""
            specs.append(f"{'*' * flag.repeats}{name}{equals}[{zsh_text(flag.summary)}]"
                         + (zsh_value(flag.value, flag) if flag.value else ""))
    return specs


def zsh_function(command: Command, common: list[Parameter]) -> str:
    specs = zsh_flags([flag for flag in command.flags if flag not in common])
    specs += ["*" * each.repeats + zsh_value(each.names[0], each) for each in command.arguments]
    # zsh makes the whole file the function _PROGRAM, so that name is taken.
    function = "_".join([f"_{command.words[0]}_main", *command.words[1:]])
    if not command.subcommands:
        return f"{function}() {{\n  _arguments $common_flags{zsh_lines(specs)}\n}}\n"
    names = [f"{each.words[-1]}:{each.summary}" for each in command.subcommands]
    return f"""{function}() {{
  local curcontext=$curcontext state state_descr line
  local -A opt_args
  local -a subcommands=({zsh_lines(names)}
  )
  _arguments -C $common_flags{zsh_lines(specs + [":command:->command", "*::argument:->argument"])} && return
  case $state in
    command) _describe command subcommands ;;
    argument) (( $+functions[{function}_$line[1]] )) && {function}_$line[1] ;;
  esac
}}
"""


def zsh_lines(words: list[str]) -> str:
    return "".join(f" \\\n    {shlex.quote(word)}" for word in words)


def zsh(program: Command) -> str:
    common = common_flags(program)
    specs = zsh_lines(["--help[Print the help]", *zsh_flags(common)])
    return "\n".join([f"#compdef {program.name}\n# {NOTICE}\n",
                      *(zsh_function(each, common) for each in program.walk()),
                      f'local -a common_flags=({specs}\n)\n_{program.name}_main "$@"\n'])
