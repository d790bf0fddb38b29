"""Runs the examples of a page of the documentation."""
import re
import subprocess

from cluster import BIN


def run_examples(page, node, ports, folder=None):
    """Runs the commands of the `console` blocks, and compares their output. `ports`: texts in the commands, and what
    replaces them. `folder`: for the files that they make. Returns the number of commands."""
    steps = []
    for block in re.findall(r"```console\n(.*?)```", page, re.S):
        for part in re.split(r"^\$ ", block, flags=re.M)[1:]:
            command, _, output = part.partition("\n")
            for shown, real in ports.items():
                command = command.replace(shown, real)
            steps.append((command, output.rstrip("\n")))
    # Variables pass from one step to the next, so all of them run in one shell.
    script = ["set -u", "curl() { command curl -sS --noproxy '*' \"$@\"; }",
              f"redis-cli() {{ command redis-cli -p {node.resp} \"$@\"; }}",
              f"fluxctl() {{ {BIN}/fluxctl --endpoints 127.0.0.1:{node.http} \"$@\"; }}"]
    script += [f"echo '@@{number}'\n{command}\necho" for number, (command, _) in enumerate(steps)]
    done = subprocess.run(["bash", "-c", "\n".join(script)], capture_output=True, text=True, timeout=120, cwd=folder)
    outputs = re.split(r"^@@\d+\n", done.stdout, flags=re.M)[1:]
    assert len(outputs) == len(steps), done.stderr
    for (command, wanted), output in zip(steps, outputs):
        assert output.strip("\n") == wanted, (command, wanted, output, done.stderr)
    return len(steps)
