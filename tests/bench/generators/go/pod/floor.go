package main

import (
	"fmt"
	"io"
	"net"
	"os"
	"time"
)

const (
	echoPort   = "7007"
	probeBytes = 256
	probeTime  = time.Second
)

func echo(ip string) {
	listener := must(net.Listen("tcp", net.JoinHostPort(ip, echoPort)))
	for {
		connection := must(listener.Accept())
		go io.Copy(connection, connection)
	}
}

// ping prints the median round trip to an echo server, in milliseconds.
func ping(ip string) {
	connection := must(net.Dial("tcp", net.JoinHostPort(ip, echoPort)))
	probe(func(message []byte) {
		must(connection.Write(message))
		must(io.ReadFull(connection, message))
	})
}

// flush prints the median time of an append and its flush, in milliseconds.
func flush(path string) {
	file := must(os.Create(path))
	probe(func(record []byte) {
		must(file.Write(record))
		must(file, file.Sync())
	})
}

func probe(operation func([]byte)) {
	var timesMs []float64
	payload := make([]byte, probeBytes)
	for end := time.Now().Add(probeTime); time.Now().Before(end); {
		started := time.Now()
		operation(payload)
		timesMs = append(timesMs, msSince(started))
	}
	fmt.Println(median(timesMs))
}
