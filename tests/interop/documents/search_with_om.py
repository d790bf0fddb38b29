"""Usage: python search_with_om.py SECONDS. Searches texts and vectors through Redis OM, at REDIS_OM_URL."""
import struct
import sys
import time
import types

from redis_om import Field, JsonModel, KNNExpression, Migrator, VectorFieldOptions

VECTORS = VectorFieldOptions.flat(type=VectorFieldOptions.TYPE.FLOAT32, dimension=2,
                                  distance_metric=VectorFieldOptions.DISTANCE_METRIC.L2)
# KNNExpression asks a field for its name, which the fields of pydantic 2 do not have.
SOUND = types.SimpleNamespace(name="sound")


class Album(JsonModel):
    title: str = Field(index=True, full_text_search=True)
    genre: str = Field(index=True)
    sound: list[float] | None = Field(index=True, vector_options=VECTORS)


def titles(query):
    return sorted(each.title for each in query.all())


until = time.monotonic() + float(sys.argv[1])
Migrator().run()
while True:
    for number, (title, genre) in enumerate([("Running water", "folk"), ("Night runs", "hardrock"), ("Calm", "rock")]):
        Album(title=title, genre=genre, sound=[number, 0]).save()
    assert titles(Album.find(Album.title % "run")) == ["Night runs", "Running water"]
    assert titles(Album.find(Album.title == "Calm")) == ["Calm"]
    assert titles(Album.find(Album.genre.endswith("rock"))) == ["Calm", "Night runs"]
    assert titles(Album.find(Album.genre.contains("dr"))) == ["Night runs"]
    assert titles(Album.find(knn=KNNExpression(1, SOUND, struct.pack("<2f", 1.9, 0)))) == ["Calm"]
    Album.find().delete()
    if time.monotonic() > until:
        break
print("ok")
