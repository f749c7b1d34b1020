package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
)

// This file has what the gateway knows about the JSON of OpenAI's API.

const (
	prefixBytes   = 512 // of the first message; they choose the server
	bytesPerToken = 4
	tokensPerFile = 500       // for an image or another part without text
	maxCost       = 2_000_000 // a server's mistake must not leave a debt of years
)

// A chatRequest is the request of a user.
type chatRequest struct {
	body         []byte // for the server
	stream       bool
	wantsUsage   bool
	prefix       string
	promptTokens int // an estimate
}

type message struct {
	Content          content
	Reasoning        string
	ReasoningContent string `json:"reasoning_content"`
	ToolCalls        []struct {
		Function struct{ Arguments json.RawMessage }
	} `json:"tool_calls"`
}

// content is a string or a list of parts.
type content struct {
	text  string
	files int
}

func (c *content) UnmarshalJSON(data []byte) error {
	var parts []struct{ Text *string }
	if data[0] != '[' {
		return json.Unmarshal(data, &c.text)
	}
	err := json.Unmarshal(data, &parts)
	var text []byte
	for _, part := range parts {
		if part.Text == nil {
			c.files++
		} else {
			text = append(text, *part.Text...)
		}
	}
	c.text = string(text)
	return err
}

func (m message) estimateTokens() int {
	size := len(m.Content.text) + len(cmp.Or(m.Reasoning, m.ReasoningContent))
	for _, call := range m.ToolCalls {
		size += len(call.Function.Arguments)
	}
	return max(1, size/bytesPerToken+m.Content.files*tokensPerFile)
}

// parseRequest reads a request, and makes a streamed one ask for the usage. It keeps all other fields.
func parseRequest(body []byte) (r chatRequest, err error) {
	var fields, options map[string]json.RawMessage // a struct would also take "STREAM", which servers ignore
	if err := json.Unmarshal(body, &fields); err != nil {
		return r, fmt.Errorf("the body must be a JSON object: %w", err)
	}
	var messages []message
	err = cmp.Or(
		readField(fields, "messages", &messages),
		readField(fields, "stream", &r.stream),
		readField(fields, "stream_options", &options),
		readField(options, "include_usage", &r.wantsUsage),
	)
	if err != nil || len(messages) == 0 {
		return r, cmp.Or(err, errors.New("messages must be a list of at least one message"))
	}
	first := messages[0].Content.text
	r.prefix = string(fields["model"]) + first[:min(len(first), prefixBytes)]
	r.promptTokens = len(fields["tools"]) / bytesPerToken
	for _, m := range messages {
		r.promptTokens += m.estimateTokens()
	}
	r.body = body
	if !r.stream || r.wantsUsage {
		return r, nil
	}
	if options == nil {
		options = map[string]json.RawMessage{}
	}
	options["include_usage"] = json.RawMessage("true")
	fields["stream_options"], _ = json.Marshal(options) // valid JSON cannot fail
	r.body, err = json.Marshal(fields)
	return r, err
}

func readField[T any](fields map[string]json.RawMessage, name string, value *T) error {
	if data, ok := fields[name]; ok && json.Unmarshal(data, value) != nil {
		return fmt.Errorf("%s has a value of the wrong type", name)
	}
	return nil
}

// addCost returns the tokens of a request after an event, or after an answer that is not streamed. The
// server's usage replaces the estimate. onlyUsage reports that data has nothing but the usage.
func addCost(before int, data []byte) (after int, onlyUsage bool) {
	var answer struct {
		Choices []struct{ Delta, Message message }
		Usage   *struct {
			TotalTokens int64 `json:"total_tokens"`
		}
	}
	_ = json.Unmarshal(data, &answer) // the gateway passes on what it does not understand
	after = before
	for _, choice := range answer.Choices {
		after += max(choice.Delta.estimateTokens(), choice.Message.estimateTokens())
	}
	if answer.Usage != nil && answer.Usage.TotalTokens > 0 {
		after = int(min(answer.Usage.TotalTokens, maxCost))
	}
	return min(after, maxCost), answer.Usage != nil && len(answer.Choices) == 0
}

// errorJSON returns an error in the form of the API.
func errorJSON(kind, code, message string) []byte {
	data, _ := json.Marshal(map[string]map[string]*string{ // strings cannot fail
		"error": {"type": &kind, "code": &code, "message": &message, "param": nil},
	})
	return data
}
