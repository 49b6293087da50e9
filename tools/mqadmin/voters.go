// SPDX-License-Identifier: Apache-2.0

// voters.go: the command voters, which lists and changes the Raft members of a replica group or of the controllers. Only
// rocketd has it. Codes: 1005, 9467, 9468.

package mqadmin

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

const (
	// defaultVotersWait is how many seconds each step of a change may take.
	defaultVotersWait = 60
	// minConfiguredVoters is the shortest list with which the member of a group starts.
	minConfiguredVoters = 3
)

func votersCommand() *command {
	return &command{
		name: "voters", class: "VotersSubCommand", text: "List, add, remove or replace election voters or controllers.", run: voters, strict: true,
		options: []option{
			{short: "a", long: "controllerAddress", arg: true, required: true, text: "The address of a controller, or of a Broker with electionVoters"},
			{short: "ad", long: "add", arg: true, text: "Add a member, as in 4@10.0.0.4:10913 or n3-10.0.0.4:9878, and wait until it votes"},
			{short: "rm", long: "remove", arg: true, text: "Remove the member with this id. With --add, a running member goes last"},
			{short: "w", long: "wait", arg: true, text: "Seconds to wait for each step, 60 by default"},
		},
	}
}

// votersSession is one run of the command.
type votersSession struct {
	*session
	o    parsedOptions
	wait time.Duration
}

func voters(s *session, o parsedOptions) error {
	v := votersSession{s, o, defaultVotersWait * time.Second}
	if o.has("w") {
		seconds, err := strconv.ParseUint(o.text("w"), 10, 31)
		if err != nil {
			return fmt.Errorf("--wait %s: not a number of seconds", o.text("w"))
		}
		v.wait = time.Duration(seconds) * time.Second
	}
	s.Timeout = electionTimeout
	all, err := v.list() // fails at once if -a is wrong
	if err != nil {
		return err
	}
	remove := protocol.UpdateVotersHeader{Remove: o.text("rm")}
	if o.has("ad") && o.has("rm") {
		if err := v.checkReplaced(all, remove); err != nil {
			return err
		}
	}
	// A member that is down goes first. As the fourth voter, its replacement would be needed for the quorum while it catches up.
	removed := o.has("ad") && slices.ContainsFunc(all.Members, func(m protocol.VoterState) bool { return m.ID == remove.Remove && m.Problem != "" }) &&
		v.update(remove) == nil
	if o.has("ad") {
		if err := v.add(o.text("ad"), o.has("rm")); err != nil && removed {
			return fmt.Errorf("%s was down, and was removed first; %w", remove.Remove, err)
		} else if err != nil {
			return err
		}
	}
	if o.has("rm") && !removed {
		if err := v.update(remove); err != nil {
			return err
		}
	}
	if o.has("ad") || o.has("rm") {
		if err := v.retry(func() (err error) { all, err = v.list(); return err }); err != nil {
			return err
		}
	}
	switch {
	case !o.has("rm"):
	case len(all.Members) < minConfiguredVoters:
		s.printf("Removed %s. Stop that server, but keep it in the configuration of the others until you have added a replacement.\n", remove.Remove)
	default:
		s.printf("Removed %s. Stop that server, and remove it from the configuration of the others.\n", remove.Remove)
	}
	const row = "%-8s  %-24s  %-9s  %-7s  %s\n"
	s.printf(row, "#ID", "#Address", "#Role", "#InSync", "#Status")
	for _, m := range all.Members {
		inSync := "-"
		if m.InSync != nil {
			inSync = strconv.FormatBool(*m.InSync)
		}
		s.printf(row, m.ID, m.Addr, m.Role, inSync, cmp.Or(m.Problem, "ok"))
	}
	return s.report(all)
}

// checkReplaced fails before the new member is added if the old one cannot be removed afterwards.
func (v votersSession) checkReplaced(all *protocol.Voters, remove protocol.UpdateVotersHeader) error {
	switch i := slices.IndexFunc(all.Members, func(m protocol.VoterState) bool { return m.ID == remove.Remove }); {
	case i < 0:
		return v.update(remove) // changes nothing, and succeeds only for a former member
	case all.Members[i].Role == "leader" && all.Members[i].InSync != nil:
		return fmt.Errorf("broker %s is the master: first move that role with mqadmin electMaster", remove.Remove)
	}
	return nil
}

func (v votersSession) list() (*protocol.Voters, error) {
	return adminclient.Decode[protocol.Voters](v.callLeader(v.o, adminclient.Request(protocol.GetVoters, protocol.Empty{})))
}

// update requests a change. It may repeat the request, which the servers then ignore.
func (v votersSession) update(h protocol.UpdateVotersHeader) error {
	return v.retry(func() error {
		_, err := v.callLeader(v.o, adminclient.Request(protocol.UpdateVoters, h))
		return err
	})
}

// add adds a member and waits until it votes. A Broker that replaces another one must also be in sync.
func (v votersSession) add(entry string, replaces bool) error {
	if err := v.update(protocol.UpdateVotersHeader{Add: entry}); err != nil {
		return err
	}
	err := v.retry(func() error {
		all, err := v.list()
		if err != nil {
			return err
		}
		i := slices.IndexFunc(all.Members, func(m protocol.VoterState) bool { return m.Entry == entry })
		switch {
		case i < 0:
			return errors.New("the leader does not list it")
		case all.Members[i].Role == "non-voter":
			return errors.New("it is still a non-voter: " + cmp.Or(all.Members[i].Problem, "its promotion is pending"))
		case replaces && all.Members[i].InSync != nil && !*all.Members[i].InSync:
			return errors.New("it votes, but is not in the SyncStateSet yet")
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("%s was added, but %s. Start it or check its log, and repeat this command, or remove it", entry, adminclient.ReasonOf(err))
	}
	v.printf("Added %s. Add it to the configuration of the other members.\n", entry)
	return nil
}

// retry repeats f for up to v.wait, unless a server rejects the request for another reason than an election.
func (v votersSession) retry(f func() error) error {
	for began := v.Clock.Now(); ; {
		err := f()
		code := adminclient.CodeOf(err)
		final := err == nil || code >= 0 && code != protocol.ControllerNotLeader && code != protocol.ControllerMasterNotAvailable
		if final || v.Clock.Since(began) >= v.wait || !v.pause(v.o, 1) {
			return err
		}
	}
}
