// SPDX-License-Identifier: Apache-2.0

package fastjson

import (
	"testing"

	"github.com/stretchr/testify/require"
)

type keyedSample struct {
	ClientID string                  `json:"clientID" also:"id"`
	UnitMode bool                    `json:"unitMode"`
	List     []keyedSample           `json:"list"`
	Table    map[string]*keyedSample `json:"table"`
	Raw      Raw                     `json:"raw"`
}

func TestKeysMatchAsInFastjson1(t *testing.T) {
	for text, want := range map[string]keyedSample{
		`{"ClientID":"a"}`:                                  {ClientID: "a"},
		`{client_id:'a', "UNIT-MODE" : true}`:               {ClientID: "a", UnitMode: true},
		`{"\u0043lientID":"a"}`:                             {ClientID: "a"},
		`{"isUnitMode":true,"isClientID":"a"}`:              {UnitMode: true},
		`{"clientID":"a","ClientID":"b"}`:                   {ClientID: "a"},
		`{"ClientID":"b","clientID":"a"}`:                   {ClientID: "a"},
		`{"id":"a","ClientID":"b"}`:                         {ClientID: "a"},
		`{"CLIENTID":"a","ClientID":"b"}`:                   {ClientID: "a"},
		`{"List":[{"UnitMode":true}],"list":[{}]}`:          {List: []keyedSample{{}}},
		`{"other":{"a":["}\"",1]},"List":[{"ClientId":1}]}`: {List: []keyedSample{{ClientID: "1"}}},
		`{"Table":{"ClientID":{"ClientID":"a"}}}`:           {Table: map[string]*keyedSample{"ClientID": {ClientID: "a"}}},
		`{"Raw":{"ClientID":1}}`:                            {Raw: Raw(`{"ClientID":1}`)},
	} {
		var got keyedSample
		require.NoError(t, Unmarshal([]byte(text), &got), text)
		require.Equal(t, want, got, text)
	}
	for _, text := range []string{`{"ClientID"}`, `{"ClientID":}`, `{"List":[1"a"]}`, `{"ClientID" "a"}`, `{"List":[{]}`} {
		require.Error(t, Unmarshal([]byte(text), new(keyedSample)), text)
	}
}
