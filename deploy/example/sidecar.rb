# Runs a scheduled job on one replica. The sidecar needs --http-jobs. Let the scheduler of every process call:
#
#     run_once("import", once_per: "5m", ttl: "30m") { |token| import_orders(token) }
require "json"
require "net/http"

def gavel(method, target)
  reply = Net::HTTP.start("localhost", 4040, read_timeout: 100) { |http| http.send_request(method, "/v1/jobs/#{target}") }
  body = JSON.parse(reply.body || "{}")
  raise "gavel: #{body["detail"]}" unless %w[200 204 409].include?(reply.code)
  body
end

def run_once(name, once_per:, ttl:)
  token = gavel("POST", "#{name}?once_per=#{once_per}&ttl=#{ttl}")["token"]
  return unless token    # 409: skip this run
  status = 1
  beat = -> { gavel("POST", "#{name}?token=#{token}&ttl=1m") rescue nil }
  begin
    beat.call
    heartbeats = Thread.new { loop { sleep(10); beat.call } }
    yield token
    status = 0
  ensure
    heartbeats&.kill
    gavel("DELETE", "#{name}?token=#{token}&status=#{status}") rescue warn "cannot record the end of #{name}: #{$!}"
  end
end
