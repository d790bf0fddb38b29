"""The man pages. They have no date and no version, so they change only with the help texts."""
from . import NOTICE
from .usage import Command, Parameter

DESCRIPTIONS = {
    "fluxkv": "fluxkv runs a node of a cluster, a gateway, or a consumer of changes. Every write is replicated by Raft "
              "and synced to disk on a majority of nodes before it is acknowledged. A size is written like 512MiB, and "
              "a time like 300ms, 5s or 2m. SIGTERM and SIGINT stop the program in order.",
    "fluxctl": "fluxctl is the tool for operators of a FluxKV cluster. It inspects, changes and loads the cluster, "
               "and makes its certificates.",
}
FILES = {
    "fluxkv": "The services fluxkv, fluxkv-gateway and fluxkv-cdc read node.yaml, gateway.yaml and cdc.env in "
              "/etc/fluxkv. They keep their data in /var/lib/fluxkv and /var/lib/fluxkv-cdc. ",
    "fluxctl": "",
}
MANUAL = "The Debian package has the manual in /usr/share/doc/fluxkv."
EXIT_STATUS = "0 after success, 2 if the command line is wrong, and 1 after any other failure."


def roff(text: str) -> str:
    escaped = text.replace("\\", r"\e").replace("-", r"\-").replace("'", r"\(aq")
    return rf"\&{escaped}" if escaped.startswith(".") else escaped


def item(parameter: Parameter, with_value: bool) -> list[str]:
    head = ", ".join(rf"\fB{roff(name)}\fR" for name in parameter.names)
    if with_value and parameter.value:
        head += rf" \fI{roff(parameter.value)}\fR{' ...' * parameter.repeats}"
    default = f" Default: {parameter.default}." if parameter.default else ""
    return [".TP", head, roff(parameter.description + default)]


def items(command: Command) -> list[str]:
    lines = [line for each in command.arguments if each.description for line in item(each, False)]
    return lines + [line for each in command.flags for line in item(each, True)]


def page(program: Command) -> str:
    summary = program.summary.partition(": ")[2]
    other, = set(DESCRIPTIONS) - {program.name}
    lines = [rf'.\" {NOTICE}', f'.TH {program.name.upper()} 1 "" FluxKV "FluxKV Manual"', ".nh", ".ad l",
             ".SH NAME", rf"{program.name} \- {roff(summary)}",
             ".SH SYNOPSIS", rf"\fB{program.name}\fR \fICOMMAND\fR [\fIOPTIONS\fR]",
             ".SH DESCRIPTION", roff(DESCRIPTIONS[program.name]),
             ".SH OPTIONS", ".TP", r"\fB\-h\fR, \fB\-\-help\fR", "Print the help of the program or of a command.",
             *items(program), ".SH COMMANDS"]
    for each in program.leaves():
        lines += [f'.SS "{roff(f"{each.name} {each.operands}".strip())}"',
                  roff(f"{each.summary}. {each.footer}".strip()), *items(each)]
    lines += ['.SH "EXIT STATUS"', EXIT_STATUS, ".SH FILES", roff(FILES[program.name] + MANUAL),
              '.SH "SEE ALSO"', f".BR {other} (1)"]
    return "\n".join(lines) + "\n"
