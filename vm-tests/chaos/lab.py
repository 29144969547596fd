"""The boxes of vm-tests/lab, as an operator reaches them."""

import os
import subprocess
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

LAB = os.environ["LAB"]
GENERATION = int(os.environ["GENERATION"])
BOXES = ("box1", "box2", "box3")
# The bound of every wait. It is far above the usual time, so that only a stall reaches it.
PATIENCE_S = 100 * int(os.environ["PATIENCE"])

Item = TypeVar("Item")
Result = TypeVar("Result")


class Failure(Exception):
    """The cluster did not keep a guarantee."""


def say(text: str) -> None:
    print(time.strftime("%T"), text, flush=True)


def attempt(*words: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    try:
        return subprocess.run([LAB, *words], input=stdin, capture_output=True, timeout=2 * PATIENCE_S)
    except subprocess.TimeoutExpired:
        raise Failure(f"no answer: {' '.join(words)}") from None


def lab(*words: str, stdin: bytes = b"") -> bytes:
    """The output of a command of the lab. Raises Failure unless it succeeds."""
    result = attempt(*words, stdin=stdin)
    if result.returncode != 0:
        raise Failure(f"{' '.join(words)}: {(result.stdout[-2000:] + result.stderr).decode(errors='replace')}")
    return result.stdout


def shell(box: str, command: str) -> str:
    """The output of a command that runs in /cluster. Raises Failure unless it succeeds."""
    return lab("sh", box, f"cd /cluster; {command}").decode().strip()


def succeeds(box: str, command: str) -> bool:
    return attempt("sh", box, f"cd /cluster; {command}").returncode == 0


def until(box: str, condition: str, seconds: int = PATIENCE_S) -> None:
    """Waits for a shell condition in /cluster. Raises Failure with its last output if it does not hold in time.

    It asks less often as it waits, because an emulated box would otherwise spend its time on the answers.
    """
    loop = f"""until said=$(exec 2>&1; cd /cluster && {condition}); do
        [ $SECONDS -lt {seconds} ] || {{ echo "$said"; exit 1; }}
        sleep $((1 + SECONDS / 20))
    done"""
    result = attempt("sh", box, loop)
    if result.returncode != 0:
        raise Failure(f"{box}: not within {seconds} s: {condition}\n{(result.stdout + result.stderr).decode()}")


def at_once(job: Callable[[Item], Result], items: Iterable[Item]) -> list[Result]:
    with ThreadPoolExecutor(max_workers=16) as pool:
        return list(pool.map(job, items))
