"""Converts a CSV file to the lines of a map for `cordwood import`.

    python3 csv_to_map.py customers < customers.csv > customers.jsonl && npx cordwood import customers.jsonl

Each row becomes an entry, with the column `id` or `ID` as its key. The script reads UTF-8 with commas, semicolons or
tabs, and skips blank lines. All fields become strings, and keep their spaces. In Excel, save the file as "CSV UTF-8".
"""

import csv, json, sys

lines = open(0, encoding="utf-8-sig", newline="")
first = next((line for line in lines if line.strip(",;\t \r\n")), "")
for delimiter in ",;\t":
    header = [name.strip() for name in next(csv.reader([first], delimiter=delimiter))]
    if keys := [name for name in header if name.lower() == "id"]:
        break
else:
    sys.exit(f"The first line has no column id: {first!r}")
if len(set(header)) < len(header):
    sys.exit(f"Two columns have the same name: {header}")
for row in csv.reader(lines, delimiter=delimiter, strict=True):
    if not "".join(row).strip():
        continue
    if len(row) != len(header):
        sys.exit(f"This row does not have {len(header)} fields: {row}")
    value = dict(zip(header, row))
    print(json.dumps({"type": "map", "name": sys.argv[1], "key": value[keys[0]], "value": value}))
