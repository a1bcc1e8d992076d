# Call leader_token before each write. It returns the fencing token if this replica leads, and otherwise nil.

require "json"
require "net/http"

def leader_token
  asked = Process.clock_gettime(Process::CLOCK_BOOTTIME, :millisecond)
  reply = Net::HTTP.start("localhost", 4040, open_timeout: 1, read_timeout: 1) { |http| http.get("/v1/leader") }
  answer = JSON.parse(reply.body)
  elapsed = Process.clock_gettime(Process::CLOCK_BOOTTIME, :millisecond) - asked
  answer["token"] if answer["leader"] && elapsed < answer["valid_for_ms"]
rescue StandardError
  nil    # any error means no
end
