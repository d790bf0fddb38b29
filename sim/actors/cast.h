// The actors of a run. Each function adds those of one feature; its file says what they do and check.
#pragma once

#include "actors/actor.h"

namespace flux::sim {

// For all features of the stage, in the order in which they prepare and audit.
Actors make_actors(Stage& stage, Rng rng);

void add_roller(Stage& stage, Rng rng, Actors& actors);
void add_standby_keeper(Stage& stage, Rng rng, Actors& actors);
void add_region_keeper(Stage& stage, Rng rng, Actors& actors);
void add_gateway(Stage& stage, Rng rng, Actors& actors);
void add_command_clients(Stage& stage, Rng rng, Actors& actors);
void add_deadline_client(Stage& stage, Rng rng, Actors& actors);
void add_queue_clients(Stage& stage, Rng rng, Actors& actors);
void add_index_clients(Stage& stage, Rng rng, Actors& actors);
void add_document_client(Stage& stage, Rng rng, Actors& actors);
void add_search_client(Stage& stage, Rng rng, Actors& actors);
void add_cache_client(Stage& stage, Rng rng, Actors& actors);
void add_restricted_client(Stage& stage, Rng rng, Actors& actors);
void add_lodger(Stage& stage, Rng rng, Actors& actors);
void add_pipeliner(Stage& stage, Rng rng, Actors& actors);
void add_publishers(Stage& stage, Rng rng, Actors& actors);
void add_swapper(Stage& stage, Rng rng, Actors& actors);
void add_tracking_client(Stage& stage, Rng rng, Actors& actors);
void add_examiner(Stage& stage, Rng rng, Actors& actors);
// It acts in its preparation, so the trial adds it when the faults stand still.
void add_stopper(Stage& stage, Rng rng, Actors& actors);
void add_hoarder(Stage& stage, Rng rng, Actors& actors);
void add_hoarder_of_memory_or_quota(Stage& stage, Rng rng, Actors& actors);
void add_tenant(Stage& stage, Rng rng, Actors& actors);
void add_etcd_clients(Stage& stage, Rng rng, Actors& actors);
void add_slow_readers(Stage& stage, Rng rng, Actors& actors);
void add_scrubber(Stage& stage, Rng rng, Actors& actors);

}  // namespace flux::sim
