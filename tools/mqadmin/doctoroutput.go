// SPDX-License-Identifier: Apache-2.0

// doctoroutput.go: what doctor prints below its findings. The JSON result has all sections, whether or not they are printed.

package mqadmin

import (
	"slices"
	"strings"

	"rocketd/internal/model/diagnostics"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

const (
	maxAllClearWords = 60 // in English, not counting dismissals
	maxNoteSummaries = 3
)

var detailsHint = i18n.T("For more, add --details.")

type doctorOutput struct {
	*session
	text     func(any) string
	details  bool
	allClear bool
	words    int  // printed so far
	omitted  bool // --details would print more
}

func countWords(lines ...i18n.Phrase) (n int) {
	for _, line := range lines {
		n += len(strings.Fields(i18n.English.Text(line)))
	}
	return n
}

func (d *doctorOutput) printVerdict(headline i18n.Phrase, allClear bool) {
	d.allClear, d.words = allClear, countWords(headline)
	d.printf("%s\n", d.text(headline))
}

// fits reports whether an all-clear stays within its limit with another section.
func (d *doctorOutput) fits(title i18n.Phrase, items []i18n.Phrase) bool {
	return !d.allClear || d.words+countWords(title, detailsHint)+countWords(items...) <= maxAllClearWords
}

// section returns the lines of a list. It prints them if they are shown by default, or with --details.
func (d *doctorOutput) section(title i18n.Phrase, items []i18n.Phrase, byDefault bool) []string {
	lines := make([]string, len(items))
	for i, item := range items {
		lines[i] = d.text(item)
	}
	switch {
	case len(items) == 0:
	case byDefault || d.details:
		d.words += countWords(title) + countWords(items...)
		d.printf("%s\n", d.text(title))
		for _, line := range lines {
			d.printf("  %s\n", line)
		}
	default:
		d.omitted = true
	}
	return lines
}

func (d *doctorOutput) sectionIfFits(title i18n.Phrase, items []i18n.Phrase) []string {
	return d.section(title, items, d.fits(title, items))
}

func (d *doctorOutput) printSections(result *diagnosis, cluster *doctor.Snapshot, review doctor.Review, name string) {
	result.Observations = d.section(i18n.T("Observations:"), review.Observations, true)
	result.Checked = append(d.section(i18n.T("Checked:"), cluster.Checked, true), d.section(i18n.T("Also checked:"), review.Flow, false)...)
	for _, b := range cluster.Brokers {
		if b.ID == adminclient.MasterID && b.Status[diagnostics.DrainAttribute] != diagnostics.NotDraining {
			line := i18n.T("{1} is draining: producers use the other Brokers. mqadmin drainBroker shows what remains.", b.Name)
			result.Draining = append(result.Draining, b.Name)
			d.words += countWords(line)
			d.printf("%s\n", d.text(line))
		}
	}
	d.printFailover(result, cluster)
	result.Unchecked = d.sectionIfFits(i18n.T("Not checked:"), slices.Concat(cluster.Unchecked, review.Unchecked))
	if !d.details {
		d.summarizeNotes(review.Noted)
	}
	result.Notes = d.section(i18n.T("Notes:"), review.Remarks, false)
	result.Delivery = d.section(i18n.T("Delivery:"), review.Delivery, false)
	result.Balance = d.printBalance(cluster, name)
	d.section(i18n.T("Dismissed:"), describeDismissals(result, cluster), true)
	if d.omitted {
		d.printf("%s\n", d.text(detailsHint))
	}
}

func (d *doctorOutput) summarizeNotes(notes []doctor.Finding) {
	var lines []i18n.Phrase
	for _, equal := range doctor.GroupEqual(notes) {
		line := i18n.T("{1}: {2}", equal[0].Subject, equal[0].What)
		if len(lines) < maxNoteSummaries && d.fits(i18n.T("Notes:"), append(slices.Clip(lines), line)) {
			lines = append(lines, line)
		}
	}
	d.section(i18n.T("Notes:"), lines, true)
}
