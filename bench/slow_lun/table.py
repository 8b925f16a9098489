# SPDX-License-Identifier: LGPL-2.1-or-later
"""Markdown tables that are printed row by row."""
import math


def whole(value: float) -> float:
    return value if math.isnan(value) else round(value)


def cell(value: str | float) -> str:
    if isinstance(value, str):
        return value
    if math.isnan(value):
        return "failed"
    return f"{value:,}" if isinstance(value, int) else f"{value:,.2f}"


def head(title: str, *columns: str) -> None:
    print(f"\n| {title} | VMFS | Delay (ms) | {' | '.join(columns)} |\n|---|{'--:|' * (len(columns) + 2)}", flush=True)


def row(title: str, version: int, delay_ms: float, *values: str | float) -> None:
    print(f"| {title} | {version} | {delay_ms:g} | {' | '.join(map(cell, values))} |", flush=True)
