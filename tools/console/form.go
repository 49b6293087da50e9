// SPDX-License-Identifier: Apache-2.0

// form.go: what the user has edited in a form, and returning to it with that input, after an error or from a preview.

package console

import (
	"cmp"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"rocketd/tools/i18n"
)

// originField is the hidden field that holds the URL of the page with the form. markForms adds it.
const originField = "origin"

// uneditedField is the hidden field with the values that a form showed.
const uneditedField = "unedited"

// trackEdits makes the form's planner see only those of the form's present fields that the user has edited. The other
// values may be out of date by then.
func (f *form) trackEdits() {
	shown := url.Values{}
	for _, field := range f.Fields {
		shown.Set(field.Name, field.Value)
	}
	f.Hidden.Set(uneditedField, shown.Encode())
}

// withoutUnedited returns a submitted form without the fields that still have the values that trackEdits recorded.
func withoutUnedited(input url.Values) url.Values {
	shown, _ := url.ParseQuery(input.Get(uneditedField)) // the user has not entered these
	edited := maps.Clone(input)
	maps.DeleteFunc(edited, func(name string, value []string) bool {
		return name == uneditedField || slices.Equal(value, shown[name])
	})
	return edited
}

// fieldError is an error in the value of one form field.
type fieldError struct {
	error
	name string
}

func (e fieldError) Unwrap() error { return e.error }

// inField attributes an error, which may be nil, to a form field.
func inField(name string, err error) error {
	if err == nil {
		return nil
	}
	return fieldError{err, name}
}

func invalid(name string, reason i18n.Phrase) error {
	return inField(name, reject(http.StatusBadRequest, reason))
}

func (rq *request) markForms(p *page) {
	for _, s := range p.Sections {
		if s.Form != nil && s.Form.Action == "plan" {
			if s.Form.Hidden == nil {
				s.Form.Hidden = url.Values{}
			}
			s.Form.Hidden.Set(originField, rq.currentURL())
		}
	}
}

// editButtons returns the button that shows a submitted form again, or nil if the change did not come from a form.
func editButtons(input url.Values) []cell {
	if !input.Has(originField) {
		return nil
	}
	input = maps.Clone(input)
	input.Del("password")
	input.Set("edit", "true")
	return []cell{{Text: i18n.T("Back to the form"), Plan: input}}
}

// returnToForm shows the page of the submitted form again, with the user's input and with failure, which may be nil. It
// returns failure if the request did not come from a form, or if that page fails too.
func (rq *request) returnToForm(failure error) (*page, error) {
	input := rq.form
	path, query, _ := strings.Cut(input.Get(originField), "?")
	params, err := url.ParseQuery(query)
	if err != nil || formPages[path] == nil {
		return nil, cmp.Or(failure, errBadForm())
	}
	rq.r = rq.r.Clone(rq.r.Context())
	rq.r.Method, rq.r.URL.RawQuery, rq.path, rq.form = http.MethodGet, query, path, params
	p, err := formPages[path](rq)
	if err != nil {
		return nil, cmp.Or(failure, err)
	} else if p == nil {
		return nil, nil // the page has redirected the browser
	}
	for i, s := range p.Sections {
		if s.Form != nil && slices.ContainsFunc(s.Form.Buttons, func(b button) bool { return b.Change == input.Get("change") }) {
			p.Sections[i].fill(input)
			rq.showError(p, s.Form, failure)
			return p, nil
		}
	}
	rq.showError(p, &form{}, failure)
	return p, nil
}

// formPages are the pages with a form that previews a change.
var formPages = map[string]func(*request) (*page, error){
	"topic-settings": (*request).topicSettings, "group-settings": (*request).groupSettings, "offsets": (*request).offsets,
	"send": (*request).sendPage, "broker": (*request).brokerSettings, "user": (*request).account, "dead": (*request).dead,
	"message": (*request).message, "dismiss": (*request).dismissPage, "namespaces": (*request).namespaces,
}

// fill puts submitted values into a section's form and opens the section. A password is never sent back.
func (s *section) fill(input url.Values) {
	s.Folded = false
	for name := range s.Form.Hidden {
		if input.Has(name) {
			s.Form.Hidden[name] = input[name]
		}
	}
	for i := range s.Form.Fields {
		switch f := &s.Form.Fields[i]; {
		case f.Type == "checkboxes":
			f.Checked = map[string]bool{}
			for _, value := range input[f.Name] {
				f.Checked[value] = true
			}
		case f.Type != "password" && input.Has(f.Name):
			f.Value = input.Get(f.Name)
		}
	}
	for i, r := range s.Rows {
		s.Rows[i].Picked = slices.Contains(input["pick"], r.Pick)
	}
}

// showError shows err, if it is not nil, beside the field of f that caused it, or else at the top of the page.
func (rq *request) showError(p *page, f *form, err error) {
	if err == nil {
		return
	}
	problem := rq.errorPage(err)
	p.status = problem.status
	cause, _ := errors.AsType[fieldError](err)
	if at := slices.IndexFunc(f.Fields, func(f field) bool { return f.Name == cause.name }); at >= 0 {
		f.Fields[at].Error = problem.Notices[0].Text
	} else {
		p.Notices = append(problem.Notices, p.Notices...)
	}
}

// previousPage returns the URL of the console page from which the browser came, or else of the overview.
func (rq *request) previousPage() string {
	from, err := url.Parse(rq.r.Referer())
	if err != nil || from.Host != rq.r.Host {
		return "./"
	}
	return localURL(from.Path[strings.LastIndex(from.Path, "/")+1:], from.RawQuery)
}
