# Usage: ruby job_queues.rb sidekiq produce|work. See "Job queues" in README.md.
require 'sidekiq'

Redis.silence_deprecations = true if defined?(Redis) # Sidekiq 7 has another client

class Finish
  include Sidekiq::Worker

  def perform(number)
    File.write(ENV.fetch('FINISHED_JOBS'), "#{number}\n", mode: 'a')
  end
end

case ARGV[1]
when 'produce'
  $stdin.each_line { |line| Finish.set(queue: line.to_i.odd? ? 'high' : 'default').perform_async(line.to_i) }
when 'work'
  exec 'sidekiq', '--require', File.expand_path(__FILE__), '--queue', 'high', '--queue', 'default'
end
