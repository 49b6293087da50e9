// SPDX-License-Identifier: Apache-2.0

// advice.go: a finding's advice in the console, which links to its own forms where mqadmin doctor names a command.

package console

import (
	"slices"
	"strings"

	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// adviceForm returns the link to the form that follows an advice, or a cell without a link if the finding names nothing to change.
type adviceForm func(rq *request, f doctor.Finding) cell

// consoleAdvice replaces sentences of tools/doctor. A test checks that the doctor still has each of them.
var consoleAdvice = []struct {
	command, instead i18n.Phrase
	form             adviceForm
}{
	{
		i18n.T("Start the consumers. If the group is no longer used, delete it with deleteSubGroup."),
		i18n.T("Start the consumers. If the group is no longer used, delete it in its settings."), groupForm,
	},
	{
		i18n.T("Set retryQueueNums with updateSubGroup --keep -q 1. Reset the offset to consume the messages again."),
		i18n.T("Give the group 1 retry queue in its settings. Reset the offset to consume the messages again."), groupForm,
	},
	{
		i18n.T("Use an orderly listener or, for gRPC and POP consumers, updateSubGroup --keep -o true."),
		i18n.T("Use an orderly listener or, for gRPC and POP consumers, make the group ordered in its settings."), groupForm,
	},
	{
		i18n.T("When it has no messages in flight or waiting for a retry, set updateSubGroup --keep -o true."),
		i18n.T("When it has no messages in flight or waiting for a retry, make the group ordered in its settings."), groupForm,
	},
	{
		i18n.T("Set updateSubGroup --keep -o false until they are consumed, or discard them with skipAccumulatedMessage."),
		i18n.T("Make the group unordered in its settings until they are consumed, or skip them with an offset reset."), groupForm,
	},
	{i18n.T("Enable it with updateSubGroup --keep -s true."), i18n.T("Enable consumption in the group's settings."), groupForm},
	{i18n.T("Create the group with updateSubGroup."), i18n.T("Create the group."), newGroupForm},
	{i18n.T("To start elsewhere, use resetOffsetByTime."), i18n.T("To start elsewhere, reset the offset."), resetForm},
	{
		i18n.T("Let the group consume them, or skip them with mqadmin resetOffsetByTime."),
		i18n.T("Let the group consume them, or skip them with an offset reset."), resetForm,
	},
	{
		i18n.T("The popped messages are intact. Reset the group to a time before them with resetOffsetByTime, and check the Broker's disk."),
		i18n.T("The popped messages are intact. Reset the group to a time before them, and check the Broker's disk."), resetForm,
	},
	{i18n.T("To trace one, use mqadmin doctor -i."), i18n.T("To find out why, trace one of them."), traceForm},
	{i18n.T("Add queues with updateTopic --keep -r and -w."), i18n.T("Add queues in the topic's settings."), topicForm},
	{i18n.T("Raise readQueueNums with updateTopic --keep -r."), i18n.T("Raise the read queues in the topic's settings."), topicForm},
	{
		i18n.T("Use a topic of the message's type, or change it with updateTopic --keep -a +message.type=TYPE."),
		i18n.T("Use a topic of the message's type, or change the type in the topic's settings."), topicForm,
	},
}

func groupPage(label i18n.Phrase, path, parameter string) adviceForm {
	return func(_ *request, f doctor.Finding) cell {
		if f.Group == nil {
			return cell{}
		}
		return cell{Text: label, Link: pageURL(path, parameter, f.Group.Name)}
	}
}

var (
	groupForm = groupPage(i18n.T("Settings"), "group-settings", "name")
	resetForm = groupPage(i18n.T("Reset offset…"), "offsets", "group")
	traceForm = groupPage(i18n.T("Trace a message"), "trace", "group")
)

func newGroupForm(*request, doctor.Finding) cell {
	return cell{Text: i18n.T("Create group…"), Link: "group-settings"}
}

// topicForm leads to the list of topics if the finding is about a group with several.
func topicForm(rq *request, f doctor.Finding) cell {
	name := f.Topic
	if f.Group != nil {
		own := slices.DeleteFunc(slices.Clone(f.Group.Readings), func(r *doctor.Reading) bool {
			t := rq.cluster.Topic(r.Topic)
			return t == nil || t.System
		})
		if len(own) == 1 {
			name = own[0].Topic
		}
	}
	if rq.cluster.Topic(name) == nil {
		return cell{Text: i18n.T("Topics"), Link: "topics"}
	}
	return cell{Text: i18n.T("Settings of {1}", name), Link: pageURL("topic-settings", "name", name)}
}

// adviceOf returns a finding's advice in the user's language, and links to its forms. A read-only user keeps the commands.
func (rq *request) adviceOf(f doctor.Finding) cell {
	if !rq.mayChange() {
		return text(f.Remedy)
	}
	language := languageOf(rq.r)
	advice, forms := language.Text(f.Remedy), []cell(nil)
	for _, a := range consoleAdvice {
		before, after, found := strings.Cut(advice, language.Text(a.command))
		if !found {
			continue
		}
		if form := a.form(rq, f); form.Link != "" {
			advice, forms = before+language.Text(a.instead)+after, append(forms, form)
		}
	}
	return cell{Text: i18n.Lines(advice), More: forms}
}
