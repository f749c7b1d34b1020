package main

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidwall/redcon"
)

// The commands about the connection and the server. Most client libraries send some of
// them when they connect.

func (c *commands) ping(r *request) error {
	if len(r.args) == 0 {
		r.reply = redcon.AppendString(r.reply, "PONG")
	} else {
		r.replyBytes(r.args[0])
	}
	return nil
}

func (c *commands) echo(r *request) error {
	r.replyBytes(r.args[0])
	return nil
}

// hello chooses the version of the protocol, 2 or 3.
func (c *commands) hello(r *request) error {
	resp3 := r.client.resp3
	if len(r.args) > 0 {
		version, err := parseInteger(r.args[0])
		if err != nil {
			return replyError("ERR Protocol version is not an integer or out of range")
		}
		if version != 2 && version != 3 {
			return replyError("NOPROTO unsupported protocol version")
		}
		resp3 = version == 3
	}
	if len(r.args) > 1 {
		if len(r.args) != 3 || !strings.EqualFold(string(r.args[1]), "setname") {
			return replyError("ERR Syntax error in HELLO option '" + string(shorten(r.args[1])) + "'")
		}
		if err := r.client.setName(r.args[2]); err != nil {
			return err
		}
	}
	r.client.resp3 = resp3
	r.replyMap(7)
	r.replyString("server")
	r.replyString("parley-kv")
	r.replyString("version")
	r.replyString(version)
	r.replyString("proto")
	if resp3 {
		r.replyInteger(3)
	} else {
		r.replyInteger(2)
	}
	r.replyString("id")
	r.replyInteger(r.client.id)
	r.replyString("mode")
	r.replyString("standalone")
	r.replyString("role")
	r.replyString("master")
	r.replyString("modules")
	r.replyArray(0)
	return nil
}

// selectDatabase accepts only database 0.
func (c *commands) selectDatabase(r *request) error {
	n, err := parseInteger(r.args[0])
	if err != nil {
		return err
	}
	if n != 0 {
		return replyError("ERR DB index is out of range")
	}
	r.replyOK()
	return nil
}

// readOnly changes nothing, because every server answers reads. valkey-cli --bigkeys sends it.
func (c *commands) readOnly(r *request) error {
	r.replyOK()
	return nil
}

func (c *commands) showInfo(r *request) error {
	section := ""
	if len(r.args) > 0 {
		section = strings.ToLower(string(r.args[0]))
	}
	text := c.info(section)
	r.replyByProtocol(fmt.Sprintf("$%d\r\n", len(text)), fmt.Sprintf("=%d\r\ntxt:", len("txt:")+len(text)))
	r.reply = append(r.reply, text+"\r\n"...)
	return nil
}

func (c *commands) quit(r *request) error {
	r.client.quit = true
	r.replyOK()
	return nil
}

func (c *commands) clientID(r *request) error {
	r.replyInteger(r.client.id)
	return nil
}

func (c *commands) clientGetName(r *request) error {
	if r.client.name == "" {
		r.replyNull()
	} else {
		r.replyString(r.client.name)
	}
	return nil
}

func (c *commands) clientSetName(r *request) error {
	if err := r.client.setName(r.args[0]); err != nil {
		return err
	}
	r.replyOK()
	return nil
}

func (c *client) setName(name []byte) error {
	for _, b := range name {
		if b < '!' || b > '~' {
			return replyError("ERR Client names cannot contain spaces, newlines or special characters.")
		}
	}
	if len(name) > 128 {
		return replyError("ERR Client names have at most 128 characters.")
	}
	c.name = string(name)
	return nil
}

// clientSetInfo accepts the name and the version of the client library, and ignores them.
func (c *commands) clientSetInfo(r *request) error {
	if option := strings.ToLower(string(r.args[0])); option != "lib-name" && option != "lib-ver" {
		return replyError("ERR Unrecognized option '" + string(shorten(r.args[0])) + "'")
	}
	r.replyOK()
	return nil
}

// configGet replies with the settings that match a pattern. redis-benchmark and redis-cli
// ask for these. There is no CONFIG SET.
func (c *commands) configGet(r *request) error {
	settings := map[string]string{"appendonly": "no", "databases": "1", "save": ""}
	var matching []string
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		if slices.ContainsFunc(r.args, func(pattern []byte) bool {
			return matchPattern(strings.ToLower(string(pattern)), name)
		}) {
			matching = append(matching, name, settings[name])
		}
	}
	r.replyMap(len(matching) / 2)
	for _, s := range matching {
		r.replyString(s)
	}
	return nil
}

const errNoTracking replyError = "ERR this server does not track the keys that clients cache"

// clientTracking accepts only the option OPTIN, because rueidis does not connect without
// it. The client then sends CLIENT CACHING before each command whose reply it wants to cache.
func (c *commands) clientTracking(r *request) error {
	switch options := strings.ToLower(string(bytes.Join(r.args, []byte(" ")))); options {
	case "on optin", "off":
		r.replyOK()
		return nil
	default:
		return errNoTracking
	}
}

// clientCaching also makes the next command fail. Otherwise, the client would cache its
// reply, and would not notice when the key changes.
func (c *commands) clientCaching(r *request) error {
	r.client.rejectNext = true
	return errNoTracking
}

// commandDocs replies with an empty list. Clients work without the descriptions.
func (c *commands) commandDocs(r *request) error {
	r.replyArray(0)
	return nil
}

func (c *commands) commandCount(r *request) error {
	r.replyInteger(int64(len(c.byName)))
	return nil
}
