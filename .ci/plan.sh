# SPDX-License-Identifier: Apache-2.0
# Sourced by bin/test and .ci/run: reads .ci/stages, and turns names into a plan, which has one line for each part.

# The folders below conformance/ that hold tests.
packages=$(find conformance -name testdata -prune -o -name '*_test.go' -print | sed 's,^conformance/,,; s,/[^/]*$,,' | sort -u)

# contains WORDS WORD
contains() {
	for word in $1; do
		[ "$word" != "$2" ] || return 0
	done
	return 1
}

# sections stage|group: prints the names of that kind.
sections() {
	awk -v kind="$1" '/^[a-z]/ && $1 == kind { print $2 }' .ci/stages
}

description_of() {
	sed -n "s/^[a-z]* $1 [0-9]* //p" .ci/stages
}

# budget_of NAME...: prints the sum of the budgets, or nothing if a name is a part. No name means all groups.
budget_of() (
	[ $# -gt 0 ] || set -- $(sections group)
	sum=0
	for name; do
		seconds=$(awk -v name="$name" '/^[a-z]/ && $2 == name { print $3 }' .ci/stages)
		[ -n "$seconds" ] || return 0
		sum=$((sum + seconds))
	done
	echo $sum
)

# lines_of NAME: prints the lines of a stage or group. read joins a line that ends with a backslash with the next.
lines_of() {
	awk -v name="$1" '/^[a-z]/ { inside = $2 == name } inside && /^\t/' .ci/stages | while read line; do
		if [ "$line" = '*' ]; then
			ungrouped_packages
		else
			echo "$line"
		fi
	done
}

ungrouped_packages() {
	grouped=$(awk '/^[a-z]/ { inside = $1 == "group" } inside && /^\t[a-z]/ { print $1 }' .ci/stages)
	for package in $packages; do
		contains "$grouped" "$package" || echo "$package"
	done
}

function_of() {
	echo "part_$1" | tr - _
}

# plan_of NAME...: prints the plan for stages, groups and parts. No name means all groups.
plan_of() {
	[ $# -gt 0 ] || set -- $(sections group)
	for name; do
		if contains "$(sections stage)" "$name"; then
			[ $# = 1 ] || die "Name the stage $name alone. Plain sh bin/test runs everything."
			lines_of "$name"
		elif contains "$(sections group)" "$name"; then
			lines_of "$name"
		elif [ "$name" = conformance ]; then
			echo "$packages"
		elif [ "$name" = crash ]; then
			echo crash-long
		elif contains "$packages" "${name#conformance/}"; then
			echo "${name#conformance/}"
		elif command -v "$(function_of "$name")" >/dev/null; then
			echo "$name"
		else
			die "Unknown part $name. The stages are:" $(sections stage). "The groups are:" $(sections group). \
				"The parts are: build windows lint short unit crash fuzz, and of conformance:" $packages
		fi
	done
}
