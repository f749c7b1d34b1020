//go:build at_73db2e1

package main

import (
	"log"
	"net/http"
)

func (*service) declareIndex(*http.ServeMux) { log.Fatal("release 19 has no indexes") }
