"""Usage: python documents.py. Uses documents through Redis OM, at the server of REDIS_OM_URL."""
from redis_om import EmbeddedJsonModel, Field, JsonModel, Migrator, NotFoundError


class Address(EmbeddedJsonModel):
    city: str = Field(index=True)


class Customer(JsonModel):
    name: str = Field(index=True)
    age: int = Field(index=True, sortable=True)
    skills: list[str] = Field(index=True)
    address: Address
    notes: list[str] = []


Migrator().run()
notes = [f"note {number}" for number in range(100_000)]
people = [Customer(name=f"n{age}", age=age, skills=["odd"] if age % 2 else ["even"], notes=notes if age == 7 else [],
                   address=Address(city="Oslo" if age < 10 else "Rome")).save() for age in range(30)]
Customer.db().set(Customer.make_primary_key("cached"), "{}")
assert sorted(Customer.all_pks()) == sorted(each.pk for each in people)
Customer.db().delete(Customer.make_primary_key("cached"))
found = Customer.find((Customer.address.city == "Oslo") & (Customer.skills << ["odd"]) & (Customer.age > 4))
assert [each.age for each in found.sort_by("-age").all()] == [9, 7, 5]
people[7].update(address__city="Bern")
assert Customer.find(Customer.address.city == "Bern").first().notes == notes
Customer.find(Customer.age >= 10).delete()
assert Customer.find().count() == len(list(Customer.all_pks())) == 10
try:
    Customer.get(people[20].pk)
except NotFoundError:
    print("ok")
