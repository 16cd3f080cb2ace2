"""Print why a program for an older package may not run with a newer one. make api-check runs it with two source folders."""

import sys

import griffe

older, newer = (griffe.load("vipkv", search_paths=[folder], try_relative_path=False, resolve_aliases=True) for folder in sys.argv[1:])
for breakage in griffe.find_breaking_changes(older, newer):
    if breakage.kind is not griffe.BreakageKind.ATTRIBUTE_CHANGED_VALUE:  # it compares the text of expressions
        print(f"- {breakage.obj.path}: {breakage.kind.value}")
