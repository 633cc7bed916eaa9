package transparency

import "time"

var (
	onlyLoop  = []engine{eventLoop}
	onlyHTTP1 = engines[:3]
	onlyHTTP2 = engines[3:]
)

// limits has the timers and limits that an exchange with a healthy function can meet, by the name of their constant
// or setting. The values are read from the source code. A limit that has several effects has an entry for each, with a
// suffix after a comma.
var limits = map[string]limit{
	// The caller's connection.
	"eventloop.firstRequestTimeout":       {probe: silentConnection, engines: onlyLoop},
	"httpserver.firstRequestGracePeriod":  {probe: silentConnection},
	"httpserver.silentConnTimeout":        {probe: silentConnection, protection: "unused connection", engines: onlyHTTP1},
	"httpserver.HeaderTimeout":            {probe: pausedHeader, protection: "unused connection", engines: onlyHTTP1},
	"EDGE_IDLE_TIMEOUT":                   {probe: idleConnection, protection: "unused connection"},
	"httpserver.minIdleToReclaim":         {probe: idleConnection},
	"httpserver.pingIdleTime":             {probe: pausedResponse, engines: onlyHTTP2},
	"httpserver.keepAliveSeconds":         {probe: times(int(time.Second), pausedResponse), engines: onlyLoop},
	"httpserver.pingTimeout":              {probe: pausedResponse, engines: onlyHTTP2},
	"httpserver.defaultMaxStreams":        {probe: overlapping, engines: onlyHTTP2},
	"EDGE_MAX_CONNECTIONS":                {probe: overlapping, protection: "connections", lowered: 40},
	"EDGE_CALLER_PERCENT":                 {probe: upgradesOfHundred, protection: "share", lowered: 20},
	"EDGE_MAX_UPGRADED":                   {probe: overUpgrade(overlapping), protection: "capacity", lowered: 20},
	"eventloop.maxAcceptsPerTurn":         {probe: simultaneous, engines: onlyLoop},
	"httpserver.minRequestsPerDetachment": {probe: alternating, engines: onlyLoop},
	"httpserver.maxShortDetachments":      {probe: handovers, engines: onlyLoop},
	"eventloop.measurementPeriod":         {probe: idleConnection, engines: onlyLoop},

	// Hosts that have vanished.
	"deadpeer.deadPeerTimeout":         {probe: overUpgrade(frozenClient), protection: "dead peer", engines: onlyLoop},
	"deadpeer.deadPeerTimeout,replica": {probe: overUpgrade(frozenReplica), protection: "dead peer", engines: onlyLoop},
	"deadpeer.sweepInterval":           {probe: overUpgrade(frozenClient), engines: onlyLoop},
	"deadpeer.maxProbeInterval":        {probe: overUpgrade(pausedReplica), isHeavy: true},

	// The request header.
	"eventloop.partialReadTimeout":       {probe: pausedHeader, engines: onlyLoop},
	"httpserver.FastPathBufferSize":      {probe: requestHeader},
	"httpserver.MaxFastPathRequestBytes": {probe: requestHeader, engines: onlyHTTP1},
	"httpserver.partialRequestTimeout":   {probe: pausedHeader, engines: onlyHTTP1},
	"http1.maxReusedFields":              {probe: requestFields},
	"httpserver.MaxHeaderBytes":          {probe: requestHeader},
	"EDGE_MAX_HEADER_BYTES":              {probe: requestHeader, protection: "request header"},
	"EDGE_MAX_URI_BYTES":                 {probe: target, protection: "target"},
	"validate.MaxHeaders":                {probe: requestFields, protection: "request header"},
	"header.MaxHops":                     {probe: hops, protection: "loop", isExact: true},

	// The cold start.
	"synccall.defaultTimeout,wake":         {probe: slowStart, protection: "cold start"},
	"synccall.defaultTimeout,grpc-wake":    {probe: overGRPC(slowStart), protection: "cold start"},
	"synccall.defaultTimeout,upgrade-wake": {probe: overUpgrade(slowStart), protection: "cold start", isSingle: true},
	"synccall.defaultTimeout,tcp-wake":     {probe: overTCP(slowStart), protection: "cold start over TCP", isSingle: true},
	"synccall.maxPreferredWait":            {probe: preferredWait, protection: "cold start", isSingle: true},
	"synccall.waitingPageDelay":            {probe: browserWaits, protection: "waiting page", isSingle: true},
	"wake.maxWakeBackoff":                  {probe: slowStart, isSingle: true},
	"wake.fallbackPollInterval":            {probe: slowStart, isSingle: true},
	"wake.keepAwakeInterval":               {probe: in(justWoken, lateResponse), isSingle: true},
	"EDGE_PARKED_PER_FUNCTION":             {probe: in(asleep, overlapping), protection: "capacity", lowered: 20},
	"EDGE_PARKED_TOTAL":                    {probe: in(asleep, overlapping), protection: "capacity", lowered: 20},
	"replica.warmupResponses":              {probe: in(justWoken, simultaneous)},
	"replica.warmupDuration":               {probe: in(justWoken, lateResponse)},
	"replica.StartupGracePeriod":           {probe: in(justWoken, lateResponse)},

	// The replica's connection.
	"upstream.idleConnTimeout":       {probe: idleConnection},
	"upstream.maxIdlePerAddress":     {probe: simultaneous, engines: onlyLoop},
	"proxy.maxBoundConns":            {probe: withLogin(simultaneous), engines: onlyHTTP2},
	"upstream.challengeStallTimeout": {probe: withLogin(lateIgnoredBody)},
	"replica.uncapThreshold":         {probe: simultaneous},
	"upstream.closeGracePeriod":      {probe: idleConnection},
	"proxy.maxStaleConns":            {probe: staleConnections, engines: onlyHTTP1},

	// A replica whose accept backlog is full.
	"eventloop.connectTimeout":        {probe: fullBacklog, isSingle: true},
	"proxy.minBusyDialTimeout":        {probe: fullBacklog, isSingle: true},
	"upstream.DialTimeout":            {probe: fullBacklog},
	"upstream.DialTimeout,grpc":       {probe: overGRPC(fullBacklog), isSingle: true},
	"upstream.DialTimeout,tcp":        {probe: overTCP(fullBacklog), isSingle: true},
	"replica.dialFailureConfirmDelay": {probe: fullBacklog, isSingle: true},
	"replica.minSuspicionDuration":    {probe: fullBacklog, isSingle: true},
	"replica.failureThreshold":        {probe: times(int(time.Second/2), fullBacklog), isSingle: true},
	"proxy.fullTimeoutEveryNthDial":   {probe: times(int(time.Second/5), fullBacklog), isSingle: true},
	"upstream.RedialTimeout":          {probe: fullBacklog, isSingle: true},
	"replica.restartWindow":           {probe: fullBacklog, isSingle: true},

	// The request body.
	"httpserver.partialRequestTimeout,body":   {probe: pausedUpload, engines: onlyHTTP1},
	"httpserver.FastPathBufferSize,body":      {probe: requestBody, engines: onlyHTTP1},
	"httpserver.MaxFastPathRequestBytes,body": {probe: requestBody, engines: onlyHTTP1},
	"proxy.maxCopiedPayloadBytes,request":     {probe: requestBody, engines: onlyLoop},
	"eventloop.readBufferSize,request":        {probe: requestBody, engines: onlyLoop},
	"proxy.EventLoopResponseTimeout,body":     {probe: pausedLargeUpload, engines: onlyLoop},
	"upstream.maxInlineBodyBytes":             {probe: requestBody},
	"EDGE_MAX_BODY_BYTES":                     {probe: requestBody, protection: "request body", engines: []engine{eventLoop, http2}},
	"EDGE_CALLER_IDLE_TIMEOUT":                {probe: pausedUpload, protection: "slow upload"},
	"bodyrate.MinBytesPerSecond":              {probe: slowUpload(512), protection: "slow upload"},
	"proxy.maxDiscardBytes":                   {probe: ignoredBody},
	"upstream.uploadStallTimeout":             {probe: lateIgnoredBody},
	"proxy.bodyDrainTimeout":                  {probe: lateIgnoredBody},
	"proxy.readerStopTimeout":                 {probe: lateIgnoredBody},
	"proxy.serverDiscardTimeout":              {probe: lateIgnoredBody},
	"httpserver.lingerReadTimeout":            {probe: lateIgnoredBody},
	"httpserver.lingerTimeout":                {probe: lateIgnoredBody},

	// The response header.
	"proxy.EventLoopResponseTimeout":      {probe: lateResponse, engines: onlyLoop},
	"eventloop.deadlineCheckInterval":     {probe: lateResponse, engines: onlyLoop},
	"eventloop.maxWaitHoldingP":           {probe: lateResponse, engines: onlyLoop},
	"httpserver.monitorInterval":          {probe: lateResponse},
	"synccall.defaultTimeout":             {probe: lateResponse, protection: "response timeout"},
	"upstream.readBufferSize":             {probe: responseHeader},
	"upstream.readBufferSize,body":        {probe: responseBody},
	"proxy.MaxEventLoopHeaderBytes":       {probe: responseHeader, engines: onlyLoop},
	"upstream.maxResponseHeaderBytes":     {probe: responseHeader, protection: "response header"},
	"upstream.maxPooledHeaderBufferBytes": {probe: bothBodies},

	// The response body.
	"rawsocket.maxRawWriteBytes":      {probe: bothBodies},
	"proxy.maxBufferedBodyBytes":      {probe: chunkedResponse},
	"proxy.maxCopiedPayloadBytes":     {probe: chunkedResponse, engines: onlyLoop},
	"http1.maxBufferedBodyStartBytes": {probe: chunkedResponse, engines: onlyHTTP1},
	"http1.writeBufferSize":           {probe: responseBody, engines: onlyHTTP1},
	"http1.maxPendingBytes":           {probe: responseBody, engines: onlyHTTP1},
	"httpserver.http2MaxFrameBytes":   {probe: bothBodies, engines: onlyHTTP2},
	"httpserver.maxBatchBytes":        {probe: responseBody},
	"httpserver.maxUnsentBytes":       {probe: unreadBodies, engines: onlyHTTP2},
	"upstream.maxTrailerBytes":        {probe: responseTrailer, protection: "response framing"},
	"upstream.maxChunkLineBytes":      {probe: chunkExtension, protection: "response framing"},
	"upstream.maxChunkOverhead":       {probe: chunkExtensions, protection: "response framing"},
	"eventloop.readBufferSize":        {probe: responseBody, engines: onlyLoop},
	"eventloop.maxReadsPerTurn":       {probe: times(64<<10, responseBody), engines: onlyLoop},
	"eventloop.halfCloseTimeout":      {probe: pausedResponse, engines: onlyLoop},
	"EDGE_CALLER_IDLE_TIMEOUT,reader": {probe: pausedReader, protection: "slow reader"},

	// Upgraded connections.
	"tcprelay.minTunnelBufferBytes":    {probe: overUpgrade(bothBodies)},
	"tcprelay.maxTunnelBufferBytes":    {probe: overUpgrade(bothBodies)},
	"tcprelay.largeBufferBytes":        {probe: overUpgrade(bothBodies)},
	"tcprelay.halfCloseCheckInterval":  {probe: overUpgrade(pausedResponse)},
	"synccall.defaultTimeout,upgrade":  {probe: overUpgrade(pausedResponse)},
	"tcprelay.maxDeliveryPollInterval": {probe: overUpgrade(pausedReader), engines: onlyLoop},

	// TCP ports.
	"tcprelay.smallBufferBytes":   {probe: overTCP(bothBodies), isSingle: true},
	"tcprelay.pipeBytes":          {probe: overTCP(unreadBodies), isSingle: true},
	"tcprelay.maxIdlePipes":       {probe: overTCP(slowReaders), isSingle: true},
	"synccall.defaultTimeout,tcp": {probe: overTCP(lateResponse), isSingle: true},

	// HTTP/2 streams that nobody reads.
	"stall.RequestWindow":    {probe: unreadBodies, engines: onlyHTTP2},
	"stall.ResponseWindow":   {probe: overGRPC(unreadBodies)},
	"stall.responseCost":     {probe: overGRPC(unreadBodies)},
	"stall.minStalledBytes":  {probe: unreadBodies, engines: onlyHTTP2},
	"stall.allowanceBytes":   {probe: unreadBodies, engines: onlyHTTP2},
	"stall.minProbeBytes":    {probe: unreadBodies, engines: onlyHTTP2},
	"EDGE_MAX_STALLED_BYTES": {probe: overGRPC(stalledReaders), protection: "stalled streams", lowered: 4 << 20},
	"stall.stallDelay":       {probe: pausedReplica, engines: onlyHTTP2},

	// gRPC.
	"proxy.maxReplayBytes":            {probe: overGRPC(requestBody)},
	"proxy.minReplayBufferBytes":      {probe: overGRPC(requestBody)},
	"upstream.maxBatchBytes":          {probe: overGRPC(bothBodies)},
	"upstream.maxFrameBytes":          {probe: overGRPC(bothBodies)},
	"synccall.defaultTimeout,grpc":    {probe: overGRPC(lateResponse)},
	"EDGE_CALLER_IDLE_TIMEOUT,grpc":   {probe: overGRPC(pausedUpload)},
	"bodyrate.MinBytesPerSecond,grpc": {probe: overGRPC(slowUpload(512))},
	"EDGE_MAX_BODY_BYTES,grpc":        {probe: overGRPC(duplexBody), isHeavy: true},
	"synccall.defaultTimeout,explicit": {
		probe: annotated(overGRPC(lateResponse), httpTimeout(explicitTimeout)), timeout: explicitTimeout,
		protection: "response timeout", isSingle: true,
	},
	"EDGE_CALLER_IDLE_TIMEOUT,explicit": {
		probe: annotated(overGRPC(pausedUpload), "SlimFaas/CallerIdleTimeout: "+explicitTimeout.String()), timeout: explicitTimeout,
		protection: "slow upload", isSingle: true,
	},
	"EDGE_CALLER_IDLE_TIMEOUT,grpc-reader": {probe: overGRPC(pausedReader), isSingle: true},

	// A replica that must stop, and an edge that shuts down. See also stopScenarios.
	"replica.defaultSilenceTimeout": {probe: silenceDuringPause, protection: "standing connection"},
	"EDGE_DRAIN":                    {probe: edgeStops, timeout: edgeDrain, protection: "drain timeout", engines: []engine{eventLoop, http2}},

	// Inherited from net/http.
	"net/http.bufferBeforeChunkingBytes": {probe: chunkedResponse, inherited: 2 << 10},
	"net/http.maxPostHandlerReadBytes":   {probe: ignoredBody, inherited: 256 << 10},
	"net/http.rstAvoidanceDelay":         {probe: lateIgnoredBody, inherited: int(500 * time.Millisecond)},
	"net/http.headerTableBytes":          {probe: requestHeader, inherited: 4 << 10, engines: onlyHTTP2},
	"net/http.maxTrailerBytes":           {probe: requestTrailer, inherited: 4 << 10, protection: "request trailer", engines: onlyHTTP1},
	"net/http.initialWindowBytes":        {probe: unreadBodies, inherited: 65535, engines: onlyHTTP2},
	"net/http.initialMaxStreams":         {probe: overGRPC(simultaneous), inherited: 100},
}
